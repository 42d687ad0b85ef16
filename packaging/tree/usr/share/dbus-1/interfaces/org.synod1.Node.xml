<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Node">
  <method name="Drain">
   <arg name="job" type="o" direction="out"/>
  </method>
  <method name="Undrain">
  </method>
  <method name="SetAttribute">
   <arg name="key" type="s" direction="in"/>
   <arg name="value" type="s" direction="in"/>
   <arg name="runtime" type="b" direction="in"/>
  </method>
  <property name="Id" type="s" access="read"/>
  <property name="State" type="s" access="read"/>
  <property name="Role" type="s" access="read"/>
  <property name="Links" type="a(ss)" access="read"/>
  <property name="Port" type="q" access="read"/>
  <property name="Number" type="u" access="read"/>
  <property name="Parent" type="s" access="read"/>
  <property name="Attributes" type="a{ss}" access="read"/>
  <property name="Version" type="s" access="read"/>
 </interface>
</node>
