<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Unit">
  <method name="Start">
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="Stop">
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="Restart">
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="Move">
   <arg name="node" type="s" direction="in"/>
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="ResetFailed">
  </method>
  <property name="Id" type="s" access="read"/>
  <property name="DesiredState" type="s" access="read"/>
  <property name="ActiveState" type="s" access="read"/>
  <property name="Nodes" type="as" access="read"/>
  <property name="Instances" type="a{ss}" access="read"/>
  <property name="Health" type="s" access="read"/>
  <property name="Failed" type="b" access="read"/>
  <property name="Reason" type="s" access="read"/>
 </interface>
</node>
