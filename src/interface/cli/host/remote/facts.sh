#!/bin/sh
# Prints the facts about a host, one on each line after its name. Changes nothing. facts.rs reads the output.
# The arguments are the engine's socket and the daemon's state directory.
prefix() { sed "s/^/$1 /"; }
# An engine that was killed leaves its socket behind. Minimal hosts have one of these two programs.
refuses() {
    if perl -MIO::Socket::UNIX -e 1; then
        perl -MIO::Socket::UNIX -e 'alarm 5; exit 1 if IO::Socket::UNIX->new(shift)' "$1"
    else
        curl -q --max-time 5 --noproxy '*' --unix-socket "$1" http://localhost/_ping
        [ $? -eq 7 ]
    fi
} >/dev/null 2>&1

uname -m | prefix machine
sed -n 's/^ID=//p' /etc/os-release | tr -d "\"'" | prefix distribution
for program in apt-get dnf dockerd ip keepalived modprobe nft swarmr; do
    if command -v "$program" >/dev/null; then echo "program $program"; fi
done
if [ -d /run/systemd/system ]; then echo "has systemd"; fi
grep -lsx swarmr /proc/[0-9]*/comm | while read -r name; do
    process=${name%/comm}
    # A daemon in another network namespace is another node.
    [ "$(readlink "$process/ns/net")" = "$(readlink /proc/self/ns/net)" ] || continue
    tr '\0' '\n' <"$process/cmdline" | grep -qx daemon || continue
    tr '\0' '\n' <"$process/cmdline" | prefix daemon-argument
    tr '\0' '\n' <"$process/environ" | grep '^SWARMR_' | prefix daemon-variable
done 2>/dev/null
if [ -S "$1" ] && ! refuses "$1"; then echo "has engine-socket"; fi
if [ -e /etc/docker/daemon.json ]; then echo "has engine-settings"; fi
if [ -e "$2/node/settings.json" ]; then echo "has cluster-state"; fi
if ! command -v restic >/dev/null; then echo "lacks restic"; fi
getent group swarmr | prefix group
ip -o -4 address 2>/dev/null | prefix address
ip -o -4 route show default 2>/dev/null | sed -n 's/.* dev \([^ ]*\).*/uplink \1/p'
if firewall-cmd --state >/dev/null 2>&1; then
    firewall-cmd --list-all-zones | prefix firewalld
    firewall-cmd --get-default-zone | prefix default-zone
fi
iptables -w 5 -S 2>/dev/null | prefix iptables
# swarmr's own tables can be large, and filter nothing that matters here.
nft list tables 2>/dev/null | grep -v ' swarmr' | while read -r _ family name; do
    nft -j --terse list table "$family" "$name" 2>/dev/null | prefix nftables
done
exit 0
