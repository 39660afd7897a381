//! `cargo xtask sanitize`: tests `unsafe` code with Miri and AddressSanitizer. Not part of `cargo
//! xtask test`, because it needs a nightly compiler.

use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::step::{Step, run_all};

/// Tests `catga-vocabulary`, the only crate with `unsafe`, with AddressSanitizer, and with Miri if
/// that is installed.
pub(crate) fn run() -> Result<()> {
    if !answers(nightly().arg("--version")) {
        bail!("no nightly compiler; install one with `rustup toolchain install nightly`");
    }
    let host = host()?;
    let mut steps = Vec::new();
    if answers(nightly().args(["miri", "--version"])) {
        let mut miri = nightly();
        miri.args(["miri", "test", "--package", "catga-vocabulary", "--lib", "--", "slot"]);
        steps.push(Step::program("miri", miri));
    } else {
        println!("no Miri; install it with `rustup +nightly component add miri`");
    }
    let mut address = nightly();
    address
        .args(["test", "--package", "catga-vocabulary", "--lib", "--target", &host])
        .args(["--target-dir", "target/sanitize"])
        .env("RUSTFLAGS", "-Zsanitizer=address");
    steps.push(Step::program("address sanitizer", address));
    run_all(steps, drop)
}

/// Returns cargo of the nightly toolchain, even if another toolchain runs this program.
fn nightly() -> Command {
    let mut command = Command::new("cargo");
    command.arg("+nightly").env_remove("RUSTUP_TOOLCHAIN").env_remove("CARGO");
    command
}

fn answers(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// Returns the target triple of the host.
fn host() -> Result<String> {
    let output = Command::new("rustc").arg("-vV").output().context("cannot start `rustc -vV`")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    host.map(str::to_owned).context("`rustc -vV` printed no host")
}
