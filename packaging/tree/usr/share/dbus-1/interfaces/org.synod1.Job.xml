<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"
 "https://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">
<!-- SPDX-License-Identifier: LGPL-2.1-or-later -->
<node>
 <interface name="org.synod1.Job">
  <property name="Id" type="u" access="read"/>
  <property name="JobType" type="s" access="read"/>
  <property name="Subject" type="s" access="read"/>
  <property name="UID" type="u" access="read"/>
  <property name="Status" type="s" access="read"/>
 </interface>
</node>
