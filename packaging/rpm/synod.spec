# SPDX-License-Identifier: LGPL-2.1-or-later
# Written for Fedora, but so far built and tested only on Debian; see macros.debian.

# The units name their programs in this directory on every distribution.
%global programs %{_prefix}/lib/%{name}

# When the scriptlet of synod refuses a removal, rpm still erases the other packages of the transaction.
%global keep_for_agent() %{expand:
if [ $1 -eq 0 ] && [ -e %{programs}/synodd ]; then
    echo "%%1: not removed: the package synod needs it" >&2
    exit 1
fi}

Name:           synod
Version:        0.2.0
Release:        1%{?dist}
Summary:        Dependencies between systemd units across machines
License:        LGPL-2.1-or-later
# packaging/build-rpm makes this archive from the working tree.
Source:         %{name}-%{version}.tar.gz
BuildArch:      noarch

BuildRequires:  perl-generators
BuildRequires:  pyproject-rpm-macros
BuildRequires:  python3-devel >= 3.11
BuildRequires:  python3-docutils
BuildRequires:  python3-pip
BuildRequires:  python3-setuptools >= 66
BuildRequires:  python3-wheel
BuildRequires:  systemd-rpm-macros

Requires:       dbus
Requires:       python3-synod = %{version}-%{release}
# The extra "agent" of pyproject.toml. rpm generates dependencies only for the libraries outside the extras.
Requires:       python3dist(cryptography) >= 38
Requires:       python3dist(h11) >= 0.14
Requires:       synod-fence = %{version}-%{release}
Requires:       systemd >= 252
Requires(post): systemd
Requires(preun): grep
Requires(preun): systemd
Recommends:     python3dist(prometheus-client) >= 0.16
Suggests:       cockpit-synod
Suggests:       etcd
Suggests:       openssh-clients
Suggests:       polkit
Suggests:       resource-agents

%description
Synod extends systemd's dependencies to a cluster of machines. An [X-Synod]
section puts an ordinary unit under the cluster's control. Synod chooses a node
for the unit, and orders its start and stop against units on other nodes. When
a node is lost, its units start on other nodes after it has been fenced.

%package fence
Summary:        Fencing of machines through power switches and management controllers
Requires:       dbus
Requires:       python3-synod = %{version}-%{release}
Requires:       systemd >= 252
Requires(post): systemd
Suggests:       fence-agents-all
Suggests:       polkit

%description fence
Fencing switches a machine off and confirms that it is off, so that another
machine can take over its work. Synod's cluster agent fences through this
package. It also works without that agent.

%package -n python3-synod
Summary:        Python modules and client library of Synod
Requires:       python3dist(pystemd) >= 0.11

%description -n python3-synod
With the library synod.client, applications query a Synod cluster, take locks,
receive events and join process groups. The other modules are internal.

%package dlm
Summary:        GFS2 and shared LVM on a Synod cluster
Requires:       kmod
Requires:       synod = %{version}-%{release}

%description dlm
This daemon tells the kernel's distributed lock manager the members of each
lockspace, and manages the POSIX locks of GFS2. It replaces dlm_controld.

%package lab
Summary:        Disposable Synod clusters on one machine, for testing
Requires:       apt
Requires:       dpkg
Requires:       e2fsprogs
Requires:       nftables
Requires:       python3dist(pyroute2) >= 0.7
Requires:       synod = %{version}-%{release}
Requires:       systemd-container
Recommends:     debian-keyring
Recommends:     mmdebstrap

%description lab
The command "synodctl lab" boots several systemd containers on one machine, and
cuts their power or their network on request. The containers run Debian, and
need Synod's Debian packages. A production node does not need this package.

%package -n cockpit-synod
Summary:        Cockpit page for Synod clusters
Requires:       cockpit-bridge
Requires:       synod = %{version}-%{release}
Recommends:     cockpit-system
Recommends:     cockpit-ws
Recommends:     polkit

%description -n cockpit-synod
This page of the Cockpit web console shows the health, the nodes, the units and
the history of a Synod cluster. Administrators can start, stop and move units,
and drain nodes.

%prep
%autosetup

%build
%pyproject_wheel

%install
%pyproject_install
rm -rf packages
mkdir -p packages/synod
mv %{buildroot}%{_prefix} packages/synod/
packaging/install packages %{_sbindir}
# A package owns the directories that have "synod" in their path, and those of optional software. The modules are
# listed by hand below, because rpm compiles them after this step. It also compresses the manual pages.
for tree in packages/*; do
    (cd $tree && find . -path '.%{python3_sitelib}' -prune \
        -o -type d -regex '.*\(synod.*\|/zsh.*\|/fish.*\|/polkit-1.*\|/needrestart.*\|\.service\.d\|\.wants\)' -printf '%%%%dir "/%%P"\n' \
        -o ! -type d -path '.%{_mandir}/*' -printf '/%%P*\n' \
        -o -type f -path '.%{_sysconfdir}/*' -printf '%%%%config(noreplace) "/%%P"\n' \
        -o ! -type d -printf '"/%%P"\n') >$(basename $tree).files
    cp -a $tree/. %{buildroot}/
done

%check
# The test suite needs root and containers. The generator needs neither them nor a library.
mkdir -p check/etc/synod check/etc/systemd/system check/output
touch check/etc/synod/member
printf '[X-Synod]\nNodes=a\n' >check/etc/systemd/system/db.service
SYNOD_ROOT=$PWD/check generators/synod-generator check/output check/output check/output
grep -rq synod-gate@ check/output

# As on Debian, the first installation starts the units, so that "synodctl init" works at once. That cannot wait for
# systemd's file triggers, which create the users and directories at the end of the transaction.
%post
systemd-sysusers synod.conf || :
systemd-tmpfiles --create synod.conf || :
%systemd_post synod.service synod.target
if [ -d /run/systemd/system ]; then
    # The bus has ignored the rules of org.synod1.conf for a user that did not exist yet.
    busctl call org.freedesktop.DBus /org/freedesktop/DBus org.freedesktop.DBus ReloadConfig || :
    if [ $1 -eq 1 ] && systemctl --quiet is-enabled synod.service; then
        systemctl daemon-reload && systemctl start synod.service synod.target || :
    fi
fi

%preun
# This scriptlet fails on purpose. Without the agent, a unit would keep running here while another node starts it.
if [ $1 -eq 0 ]; then
    # Without a terminal, "leave" refuses if this machine would then start units of the cluster at its boot.
    if [ -e %{_sysconfdir}/synod/member ] && [ -d /run/systemd/system ] && ! synodctl leave </dev/null; then
        echo "synod: not removed: this node cannot leave its cluster; try: synodctl leave" >&2
        exit 1
    fi
    %{programs}/synod-removal check || exit 1
fi
%systemd_preun synod.target synod.service
if [ $1 -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl stop 'synod-health@*' || : # the check of a per-node unit would start the monitor again
fi
units=$(%{programs}/synod-removal list-units)
%systemd_preun $units

%postun
%systemd_postun_with_restart synod.service synod-bus.service synod-exporter.service synod-monitor.service synod-watchdog.service

%post fence
systemd-tmpfiles --create synod-fence.conf || :
%systemd_post synod-fenced.socket synod-fenced.path
if [ $1 -eq 1 ] && [ -d /run/systemd/system ] && systemctl --quiet is-enabled synod-fenced.socket; then
    systemctl daemon-reload && systemctl start synod-fenced.socket synod-fenced.path || :
fi

%preun fence
%keep_for_agent synod-fence
%systemd_preun synod-fenced.socket synod-fenced.path synod-fenced.service synod-fence-bus.service

%postun fence
# The socket stays open, so that clients wait for the new daemon.
%systemd_postun_with_restart synod-fenced.service synod-fence-bus.service

%preun dlm
if [ $1 -eq 0 ] && [ -e /run/synod-dlm/serving ] && [ -n "$(ls /sys/kernel/dlm 2>/dev/null)" ]; then
    echo "synod-dlm: this node still has lockspaces; first stop its GFS2 mounts and shared volume groups" >&2
    exit 1
fi
%systemd_preun synod-dlm.socket synod-dlm.service

%postun dlm
# Until systemd has forgotten the drop-in, a running lvmlockd would start the agent again.
[ $1 -ne 0 ] || systemctl daemon-reload || :
%systemd_postun_with_restart synod-dlm.service

%preun -n python3-synod
%keep_for_agent python3-synod

%files -f synod.files
%ghost %dir %attr(0700,root,root) %{_sharedstatedir}/synod

%files fence -f synod-fence.files
%ghost %dir %attr(0700,root,root) %{_sharedstatedir}/synod-fence

%files -n python3-synod -f python3-synod.files
%license LICENSE
%{python3_sitelib}/synod/
%{python3_sitelib}/synod-%{version}.dist-info/
%exclude %{python3_sitelib}/synod/lab/

%files dlm -f synod-dlm.files

%files lab -f synod-lab.files
%{python3_sitelib}/synod/lab/

%files -n cockpit-synod -f cockpit-synod.files

%changelog
* Fri Jan 08 2027 Synod maintainers <maintainers@users.noreply.synod.example> - 0.2.0-1
- Several defaults have changed; read NEWS.md before an upgrade.
- New package synod-dlm, for GFS2 and shared LVM.

* Sat Jan 02 2027 Synod maintainers <maintainers@users.noreply.synod.example> - 0.1.0-1
- First release.
