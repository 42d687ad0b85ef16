<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Control">
  <method name="OpenRequest">
   <arg name="method" type="s" direction="in"/>
   <arg name="parameters" type="s" direction="in"/>
   <arg name="socket" type="h" direction="out"/>
  </method>
 </interface>
</node>
