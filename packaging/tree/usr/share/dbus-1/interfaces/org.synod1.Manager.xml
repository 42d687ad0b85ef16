<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Manager">
  <method name="GetUnit">
   <arg name="name" type="s" direction="in"/>
   <arg name="unit" type="o" direction="out"/>
  </method>
  <method name="GetNode">
   <arg name="name" type="s" direction="in"/>
   <arg name="node" type="o" direction="out"/>
  </method>
  <method name="GetTicket">
   <arg name="name" type="s" direction="in"/>
   <arg name="ticket" type="o" direction="out"/>
  </method>
  <method name="GetJob">
   <arg name="id" type="u" direction="in"/>
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="ListUnits">
   <arg name="units" type="a(sssassso)" direction="out"/>
  </method>
  <method name="ListNodes">
   <arg name="nodes" type="a(ssso)" direction="out"/>
  </method>
  <method name="ListTickets">
   <arg name="tickets" type="a(sso)" direction="out"/>
  </method>
  <method name="ListJobs">
   <arg name="jobs" type="a(ussso)" direction="out"/>
  </method>
  <method name="StartUnit">
   <arg name="name" type="s" direction="in"/>
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="StopUnit">
   <arg name="name" type="s" direction="in"/>
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="RestartUnit">
   <arg name="name" type="s" direction="in"/>
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="MoveUnit">
   <arg name="name" type="s" direction="in"/>
   <arg name="node" type="s" direction="in"/>
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="ResetFailedUnit">
   <arg name="name" type="s" direction="in"/>
  </method>
  <method name="ResetFailed">
  </method>
  <method name="DrainNode">
   <arg name="name" type="s" direction="in"/>
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="UndrainNode">
   <arg name="name" type="s" direction="in"/>
  </method>
  <method name="SetNodeAttribute">
   <arg name="name" type="s" direction="in"/>
   <arg name="key" type="s" direction="in"/>
   <arg name="value" type="s" direction="in"/>
   <arg name="runtime" type="b" direction="in"/>
  </method>
  <method name="GrantTicket">
   <arg name="name" type="s" direction="in"/>
  </method>
  <method name="RevokeTicket">
   <arg name="name" type="s" direction="in"/>
  </method>
  <method name="StandbyTicket">
   <arg name="name" type="s" direction="in"/>
  </method>
  <method name="ActivateTicket">
   <arg name="name" type="s" direction="in"/>
  </method>
  <method name="Pause">
  </method>
  <method name="Resume">
  </method>
  <method name="AcknowledgeAlarm">
   <arg name="id" type="t" direction="in"/>
  </method>
  <signal name="UnitNew">
   <arg name="id" type="s"/>
   <arg name="unit" type="o"/>
  </signal>
  <signal name="UnitRemoved">
   <arg name="id" type="s"/>
   <arg name="unit" type="o"/>
  </signal>
  <signal name="NodeNew">
   <arg name="id" type="s"/>
   <arg name="node" type="o"/>
  </signal>
  <signal name="NodeRemoved">
   <arg name="id" type="s"/>
   <arg name="node" type="o"/>
  </signal>
  <signal name="TicketNew">
   <arg name="id" type="s"/>
   <arg name="ticket" type="o"/>
  </signal>
  <signal name="TicketRemoved">
   <arg name="id" type="s"/>
   <arg name="ticket" type="o"/>
  </signal>
  <signal name="JobNew">
   <arg name="id" type="u"/>
   <arg name="job" type="o"/>
   <arg name="subject" type="s"/>
  </signal>
  <signal name="JobRemoved">
   <arg name="id" type="u"/>
   <arg name="job" type="o"/>
   <arg name="subject" type="s"/>
   <arg name="result" type="s"/>
   <arg name="text" type="s"/>
  </signal>
  <signal name="Event">
   <arg name="kind" type="s"/>
   <arg name="node" type="s"/>
   <arg name="unit" type="s"/>
   <arg name="fields" type="a{sv}"/>
  </signal>
  <property name="Version" type="s" access="read"/>
  <property name="State" type="s" access="read"/>
  <property name="ClusterName" type="s" access="read"/>
  <property name="ClusterId" type="s" access="read"/>
  <property name="NodeName" type="s" access="read"/>
  <property name="Quorate" type="b" access="read"/>
  <property name="Leader" type="s" access="read"/>
  <property name="Members" type="as" access="read"/>
  <property name="Voters" type="as" access="read"/>
  <property name="Paused" type="b" access="read"/>
  <property name="Settings" type="a{ss}" access="read"/>
  <property name="Alarms" type="a(tssssb)" access="read"/>
 </interface>
</node>
