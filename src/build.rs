//! The commit for `swarmr version`, and linker options. They make a release build smaller on disk
//! and in memory, and a debug build start faster.
//!
//! They are in a build script because `cargo install --git` ignores `.cargo/config.toml`, and because
//! the options depend on the linker: GNU ld rejects them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Folds identical functions. Generic code leaves thousands of them.
const FOLD: &str = "-Wl,--icf=all";
/// Shrinks the relocations, which every process reads at startup, from megabytes to kilobytes.
/// Needs glibc 2.36, so `scripts/release` sets `SWARMR_PORTABLE` to leave it out.
const PACK_RELOCATIONS: &str = "-Wl,-z,pack-relative-relocs";
/// Links at a fixed address. Otherwise a debug build processes half a million relocations at each
/// start, and the tests start it thousands of times.
const NO_PIE: &str = "-no-pie";
/// lld writes this into the `.comment` section of its output.
const LLD_SIGNATURE: &[u8] = b"Linker: LLD";
/// The functions that a daemon calls. `[NAME]` starts those of a crate.
/// Other lines have a prefix of mangled names, with `?` for each digit of a crate's hash.
const HOT_FUNCTIONS: &str = include_str!("hot-functions.txt");

fn main() {
    println!("cargo::rerun-if-changed=src/build.rs");
    println!("cargo::rerun-if-changed=src/hot-functions.txt");
    println!("cargo::rerun-if-env-changed=SWARMR_COMMIT");
    println!("cargo::rerun-if-env-changed=SWARMR_PORTABLE");
    let commit = env::var("SWARMR_COMMIT").ok().or_else(commit);
    println!(
        "cargo::rustc-env=SWARMR_COMMIT={}",
        commit.unwrap_or_default()
    );
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let program = out.join("empty");
    if !env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        if link_empty_program(&program, NO_PIE).is_some() && runs(&program) {
            println!("cargo::rustc-link-arg-bins={NO_PIE}");
        }
        return;
    }
    if link_empty_program(&program, FOLD).is_none() || !is_linked_by_lld(&program) {
        return;
    }
    println!("cargo::rustc-link-arg-bins={FOLD}");

    // Ordering the functions takes minutes on one core, so only the profile `optimized` does it. Cargo
    // does not pass a profile's own name.
    if env::var("OPT_LEVEL").is_ok_and(|level| level == "s") {
        let script = out.join("layout.ld");
        fs::write(&script, linker_script()).expect("OUT_DIR is writable");
        let layout = format!("-T{}", script.display());
        if link_empty_program(&program, &layout).is_some() {
            println!("cargo::rustc-link-arg-bins={layout}");
        }
    }

    let is_portable = env::var_os("SWARMR_PORTABLE").is_some();
    if !is_portable && link_empty_program(&program, PACK_RELOCATIONS).is_some() && runs(&program) {
        println!("cargo::rustc-link-arg-bins={PACK_RELOCATIONS}");
    }
}

/// Returns the commit that is checked out, and has Cargo run this script again when that changes.
fn commit() -> Option<String> {
    // Unpacked sources may lie inside another project's repository.
    if !Path::new(".git").exists() {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    // The log also changes when the branch has no file of its own yet.
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo would treat a missing file as changed on every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

/// Returns a linker script that puts the hot functions next to each other. The kernel maps code in
/// blocks of 64 KiB or more, so scattered they would keep most of the program resident. A function
/// goes where it matches first, and the list begins with those that run most, which saves TLB misses.
fn linker_script() -> String {
    let mut hot = String::new();
    for group in HOT_FUNCTIONS.split('[').skip(1) {
        let (name, lines) = group.split_once(']').expect("a crate's name ends with ]");
        let patterns: String = lines
            .split_whitespace()
            .flat_map(|prefix| [".text.", prefix, "*\n"])
            .collect();
        hot.push_str(&format!("*/lib{name}-*({patterns})\n"));
        if name == "swarmr" {
            // The program's own crate is linked from object files instead of a library.
            hot.push_str(&format!("*/swarmr.*.rcgu.o({patterns})\n"));
        }
    }
    // The compiler marks lazy initialization and the growth of collections as unlikely too.
    let unlikely = "*(.text.unlikely.*)";
    let rest = "*(.text .text.*)";
    format!("OVERWRITE_SECTIONS {{ .text : {{\n{hot}{unlikely}\n{rest}\n}} }}\n")
}

fn runs(program: &Path) -> bool {
    let output = Command::new(program).output();
    output.is_ok_and(|output| output.status.success())
}

fn is_linked_by_lld(program: &Path) -> bool {
    let content = fs::read(program).unwrap_or_default();
    let mut windows = content.windows(LLD_SIGNATURE.len());
    windows.any(|window| window == LLD_SIGNATURE)
}

/// Links an empty program with `option` and this build's target, linker and flags. Returns `None`
/// if that fails.
fn link_empty_program(program: &Path, option: &str) -> Option<()> {
    let source = program.with_extension("rs");
    fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(&source).arg("-o").arg(program);
    rustc.arg("--target").arg(env::var_os("TARGET")?);
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.arg(format!("-Clink-arg={option}"));
    rustc.output().ok()?.status.success().then_some(())
}
