//! Programs from Debian packages on one test host, without the packages' scripts.

use anyhow::Result;
use testhosts::{Host, unpack_package};

/// Copies the files of Debian packages to a host, which gets a private `/usr` for them.
pub(super) fn install(host: &Host, packages: &[&str]) -> Result<()> {
    let layer = host.folder().join("layers/usr");
    let layer = layer.display();
    host.sh(&format!(
        "mkdir -p {layer}/upper {layer}/work &&
         mount -t overlay overlay -o lowerdir=/usr,upperdir={layer}/upper,workdir={layer}/work /usr"
    ))?
    .ok()?;
    for package in packages {
        let files = unpack_package(package)?;
        for (from, to) in [("etc", "/etc"), ("usr", "/usr"), ("lib", "/usr/lib")] {
            let from = files.join(from);
            if from.exists() {
                let from = from.to_string_lossy();
                host.run(&["cp", "-RT", "--remove-destination", &from, to])?
                    .ok()?;
            }
        }
    }
    Ok(())
}

/// Turns on the installed ufw, with its default rules.
pub(super) fn enable_ufw(host: &Host) -> Result<()> {
    // A test host must not change the sysctls or modules of the underlying machine.
    let script = "cp /usr/share/ufw/{*.rules,ufw.conf} /etc/ufw/ &&
        sed -i 's/^IPT_SYSCTL/#&/; s/^IPT_MODULES=.*/IPT_MODULES=/' /etc/default/ufw &&
        ufw logging off && ufw --force enable";
    host.sh(script)?.ok().map(drop)
}
