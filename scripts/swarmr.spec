# The RPM package. scripts/package defines the macros that start with swarmr_.
Name: swarmr
Version: %{swarmr_version}
Release: 1
Summary: Decentralized container orchestrator that speaks Docker's own API
License: Apache-2.0
AutoReqProv: no
Requires: glibc >= %{swarmr_glibc}, libgcc, iproute, kmod, nftables
Requires(pre): shadow-utils
Recommends: restic >= 0.14
Suggests: openssh-clients

# The files are final, and may be for another architecture.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

%description
Makes one cluster of machines with Docker engines: services, rolling updates,
encrypted overlay networks, published ports. One program, no other parts.

%install
cp -a %{swarmr_files}/. %{buildroot}/

%pre
getent group swarmr >/dev/null || groupadd --system swarmr

%post
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    # "swarmr init" or "swarmr join" does the first start, after checking the host.
    systemctl try-restart swarmr.service
fi

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now swarmr.service
fi

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
fi

%files
/usr/bin/swarmr
/usr/lib/systemd/system/swarmr.service
/usr/share/bash-completion/completions/swarmr
/usr/share/fish/vendor_completions.d/swarmr.fish
/usr/share/zsh/site-functions/_swarmr
/usr/share/man/man1/*
%license /usr/share/doc/swarmr
