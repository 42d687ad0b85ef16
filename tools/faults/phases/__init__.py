# SPDX-License-Identifier: LGPL-2.1-or-later
"""Every fault in every phase of a dependency, on real nodes and in the simulator.

The failures of BlueChi on the same test bed, and where Synod is tested for each (``PHASE x FAULT`` is a cell
of the matrix; the others are tests on real nodes):

the provider goes down first when it is stopped
    stopping x kill-leader, jobs/test_start_stop::test_stop_of_the_provider_stops_the_dependent_first
a power loss of the provider's node never stops what is bound to it
    running x power-provider
an orderly poweroff of the provider's node is not told
    cluster/test_life_cycle::test_poweroff_of_the_provider_stops_the_dependent_first
a start hangs while the provider's node is down
    late x power-provider, late x alone-provider
after a restart of the controller nobody notices that the provider crashes, and a stop aborts it
    cluster/test_faults::test_all_agents_killed_at_once_touch_no_unit, stopping x kill-all
after it a provider with StopWhenUnneeded= is stopped under what needs it
    running x kill-all, running x kill-leader
so it is when the dependent is cut off
    running x alone-dependent, running x cut-both
a cold boot races with the agent
    cluster/test_life_cycle::test_all_nodes_go_down_and_come_up_at_once
a boot without the provider's node never ends
    cluster/test_life_cycle::test_a_node_alone_boots_and_starts_its_units_when_the_others_are_back
"""
