<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Fence">
  <method name="List">
   <arg name="configuration" type="a{sv}" direction="out"/>
  </method>
  <method name="History">
   <arg name="node" type="s" direction="in"/>
   <arg name="records" type="aa{sv}" direction="out"/>
  </method>
  <method name="Verify">
   <arg name="verification" type="a{sv}" direction="out"/>
  </method>
  <method name="Status">
   <arg name="node" type="s" direction="in"/>
   <arg name="status" type="a{sv}" direction="out"/>
  </method>
  <method name="Off">
   <arg name="node" type="s" direction="in"/>
   <arg name="flags" type="t" direction="in"/>
   <arg name="record" type="a{sv}" direction="out"/>
  </method>
  <method name="On">
   <arg name="node" type="s" direction="in"/>
   <arg name="flags" type="t" direction="in"/>
   <arg name="record" type="a{sv}" direction="out"/>
  </method>
  <method name="Reboot">
   <arg name="node" type="s" direction="in"/>
   <arg name="flags" type="t" direction="in"/>
   <arg name="record" type="a{sv}" direction="out"/>
  </method>
  <method name="Confirm">
   <arg name="node" type="s" direction="in"/>
   <arg name="record" type="a{sv}" direction="out"/>
  </method>
 </interface>
</node>
