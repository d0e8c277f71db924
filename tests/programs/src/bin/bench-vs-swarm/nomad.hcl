# The configuration of every Nomad agent. Roles, addresses and the gossip key are flags.
# All timers have their defaults.

data_dir = "/var/lib/nomad"

# Nomad contacts nothing but the other test hosts.
disable_update_check = true

consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
  # No setting stops the agent's version check of Consul, so it gets a socket that does not exist.
  address = "unix:///run/no-consul.sock"
}

vault {
  enabled = false
}

client {
  network_interface = "eth0"

  options {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
    # Also excludes the fingerprinters that another release may add.
    "fingerprint.allowlist" = "arch,bridge,cgroup,cpu,host,memory,network,nomad,signal,storage"
    "driver.allowlist"      = "docker"
  }
}

# Like the other systems, Nomad has a local API in plain text, and mutual TLS between nodes.
addresses {
  http = "127.0.0.1"
}

advertise {
  http = "127.0.0.1"
}

tls {
  rpc                    = true
  verify_server_hostname = true
  ca_file                = "/etc/nomad/ca.pem"
  cert_file              = "/etc/nomad/cert.pem"
  key_file               = "/etc/nomad/key.pem"
}

server {
  # The other systems spread tasks. Bin packing would queue them at one engine.
  default_scheduler_config {
    scheduler_algorithm = "spread"
  }
}

plugin "docker" {
  config {
    endpoint = "unix:///run/docker.sock"
    # The other systems leave logs to the engine. Collection starts two processes for each task.
    disable_log_collection = true

    gc {
      # No registry has the image.
      image = false
    }
  }
}
