<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Ticket">
  <method name="Move">
   <arg name="site" type="s" direction="in"/>
  </method>
  <method name="Grant">
  </method>
  <method name="Revoke">
  </method>
  <method name="Standby">
  </method>
  <method name="Activate">
  </method>
  <property name="Id" type="s" access="read"/>
  <property name="State" type="s" access="read"/>
  <property name="Timestamp" type="t" access="read"/>
  <property name="Units" type="as" access="read"/>
  <property name="Holder" type="s" access="read"/>
  <property name="Tenure" type="t" access="read"/>
 </interface>
</node>
