<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Locks">
  <method name="RequestLock">
   <arg name="name" type="s" direction="in"/>
   <arg name="shared" type="b" direction="in"/>
   <arg name="advisory" type="b" direction="in"/>
   <arg name="wait" type="b" direction="in"/>
   <arg name="value" type="s" direction="in"/>
   <arg name="descriptor" type="h" direction="out"/>
  </method>
  <method name="RequestProcessLock">
   <arg name="name" type="s" direction="in"/>
   <arg name="shared" type="b" direction="in"/>
   <arg name="wait" type="b" direction="in"/>
   <arg name="descriptor" type="h" direction="out"/>
  </method>
  <method name="RequestBoundLock">
   <arg name="name" type="s" direction="in"/>
   <arg name="shared" type="b" direction="in"/>
   <arg name="wait" type="b" direction="in"/>
   <arg name="value" type="s" direction="in"/>
   <arg name="path" type="s" direction="in"/>
   <arg name="descriptor" type="h" direction="out"/>
  </method>
  <method name="ListLocks">
   <arg name="claims" type="a(ssbbtuus)" direction="out"/>
  </method>
  <method name="WaitForHolder">
   <arg name="name" type="s" direction="in"/>
   <arg name="known" type="t" direction="in"/>
   <arg name="token" type="t" direction="out"/>
   <arg name="node" type="s" direction="out"/>
   <arg name="value" type="s" direction="out"/>
  </method>
  <method name="WaitForHolders">
   <arg name="prefix" type="s" direction="in"/>
   <arg name="known" type="s" direction="in"/>
   <arg name="fingerprint" type="s" direction="out"/>
   <arg name="holders" type="a(sstuss)" direction="out"/>
  </method>
 </interface>
</node>
