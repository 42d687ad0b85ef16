# SPDX-License-Identifier: LGPL-2.1-or-later
"""The package's drop-in for needrestart(1), evaluated by Perl as needrestart does."""

import subprocess

from tests.paths import ROOT

RESTARTED = r"""
our %nrconf = (override_rc => {qr(^dbus) => 0});
eval do { local (@ARGV, $/) = shift; <> };
die $@ if $@;
for my $unit (@ARGV) {
    my ($pattern) = grep { $unit =~ /$_/ } keys %{$nrconf{override_rc}};
    print "$unit\n" if !$pattern || $nrconf{override_rc}{$pattern};
}
"""


def test_only_the_daemons_that_hold_nothing_are_restarted() -> None:
    ours = sorted(path.name.replace("@.", "@bus.") for path in (ROOT / "units").glob("*.service"))
    dropin = ROOT / "packaging/tree/etc/needrestart/conf.d/synod.conf"
    argv = ["perl", "-e", RESTARTED, str(dropin), *ours, "dbus.service", "db.service"]
    restarted = subprocess.run(argv, capture_output=True, text=True, check=True, timeout=30).stdout.split()
    assert restarted == [
        "synod-bus.service",
        "synod-exporter.service",
        "synod-monitor.service",
        "synod.service",
        "db.service",
    ]
