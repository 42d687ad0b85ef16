<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Recovery">
  <method name="ReadEvents">
   <arg name="cursor" type="s" direction="in"/>
   <arg name="timeout_usec" type="t" direction="in"/>
   <arg name="events" type="aa{sv}" direction="out"/>
   <arg name="next" type="s" direction="out"/>
  </method>
  <method name="Inhibit">
   <arg name="who" type="s" direction="in"/>
   <arg name="why" type="s" direction="in"/>
   <arg name="delay_usec" type="t" direction="in"/>
   <arg name="fd" type="h" direction="out"/>
   <arg name="id" type="s" direction="out"/>
   <arg name="cursor" type="s" direction="out"/>
  </method>
  <method name="AcknowledgeFencing">
   <arg name="id" type="s" direction="in"/>
   <arg name="index" type="t" direction="in"/>
  </method>
 </interface>
</node>
