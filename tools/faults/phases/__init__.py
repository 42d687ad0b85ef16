# SPDX-License-Identifier: LGPL-2.1-or-later
"""Every fault in every phase of a dependency, on real nodes and in the simulator.

BlueChi showed the following failures on the same test bed. Below each are the tests that check Synod for it.
``PHASE x FAULT`` is a cell of the matrix; the other names are tests on real nodes.

A provider that is stopped goes down before its dependent.
    stopping x kill-leader, jobs/test_start_stop::test_stop_of_the_provider_stops_the_dependent_first
A power loss of the provider's node never stops a BindsTo= dependent.
    running x power-provider
An orderly poweroff of the provider's node is not reported to the dependent.
    cluster/test_life_cycle::test_poweroff_of_the_provider_stops_the_dependent_first
A start hangs while the provider's node is down.
    late x power-provider, late x alone-provider
After a restart of the controller, a crash of the provider goes unnoticed, and a stop aborts the controller.
    cluster/test_faults::test_all_agents_killed_at_once_touch_no_unit, stopping x kill-all
After a restart of the controller, a provider with StopWhenUnneeded= is stopped while its dependent runs.
    running x kill-all, running x kill-leader
The same happens when the dependent's node is cut off.
    running x alone-dependent, running x cut-both
A cold boot races with the agent.
    cluster/test_life_cycle::test_all_nodes_go_down_and_come_up_at_once
A boot never ends while the provider's node is absent.
    cluster/test_life_cycle::test_a_node_alone_boots_and_starts_its_units_when_the_others_are_back
"""
