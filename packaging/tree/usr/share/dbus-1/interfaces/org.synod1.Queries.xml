<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Queries">
  <method name="Describe">
   <arg name="json" type="s" direction="out"/>
  </method>
  <method name="ListDependencies">
   <arg name="dependencies" type="a(sss)" direction="out"/>
  </method>
  <method name="ExplainUnit">
   <arg name="name" type="s" direction="in"/>
   <arg name="text" type="s" direction="out"/>
   <arg name="suggestion" type="s" direction="out"/>
   <arg name="nodes" type="a(sibsa(is))" direction="out"/>
  </method>
  <method name="Plan">
   <arg name="operation" type="s" direction="in"/>
   <arg name="subject" type="s" direction="in"/>
   <arg name="node" type="s" direction="in"/>
   <arg name="target" type="s" direction="out"/>
   <arg name="units" type="a(ssasass)" direction="out"/>
  </method>
  <method name="ReadHistory">
   <arg name="name" type="s" direction="in"/>
   <arg name="since" type="t" direction="in"/>
   <arg name="until" type="t" direction="in"/>
   <arg name="lines" type="u" direction="in"/>
   <arg name="json" type="s" direction="out"/>
  </method>
 </interface>
</node>
