# Runs a Nomad agent with the arguments after the first, in a mount namespace of its own.
# Nomad's cgroups have fixed names, and all test hosts share the machine's hierarchies. The agent
# therefore sees the cgroup that the first argument names as the root, which is removed with the hosts.
set -e
name=$1
shift
cd /sys/fs/cgroup
if [[ -e cgroup.controllers ]]; then
    mkdir -p "$name"
    mount --bind "$name" /sys/fs/cgroup
else
    for controller in cpu cpuset freezer memory; do
        mkdir -p "$controller/$name"
        if [[ $controller == cpuset ]]; then
            cat cpuset/cpuset.cpus >"cpuset/$name/cpuset.cpus"
            cat cpuset/cpuset.mems >"cpuset/$name/cpuset.mems"
        fi
        mount --bind "$controller/$name" "$controller"
    done
fi
cd /
exec nomad agent -config=/etc/nomad/agent.hcl "$@"
