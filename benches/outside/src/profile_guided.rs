//! Builds the order service with profile-guided optimization. These steps do the same for any program:
//!
//! ```sh
//! rustup component add llvm-tools
//! HOST=$(rustc --print host-tuple)
//! RUSTFLAGS=-Cprofile-generate=$PWD/counts cargo build --release --target $HOST
//! # Run the program in target/$HOST/release under its usual load, and stop it with SIGTERM.
//! $(rustc --print sysroot)/lib/rustlib/$HOST/bin/llvm-profdata merge -o load.profdata counts
//! RUSTFLAGS=-Cprofile-use=$PWD/load.profdata cargo build --release --target $HOST
//! ```

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use harness::build;
use tokio::runtime::Builder;

use crate::customers::Customers;
use crate::process::{NodeProcess, free_addresses, temporary_dir};

/// Each node takes orders from each of these numbers of clients, so both roles get large and small entries.
const CLIENTS: [usize; 2] = [64, 1];

/// The length of each such load. Together they pass several checkpoints.
const LOAD: Duration = Duration::from_secs(10);

/// Builds the program twice, and returns the path of the second build. It has the profile `release`, like its rival.
pub(crate) fn program() -> Result<PathBuf> {
    let host = rustc_print("host-tuple")?;
    let tools = Path::new(&rustc_print("sysroot")?).join("lib/rustlib").join(&host).join("bin");
    let merge = env::var_os("LLVM_PROFDATA").map_or(tools.join("llvm-profdata"), PathBuf::from);
    let advice = "run `rustup component add llvm-tools`, or name the program in LLVM_PROFDATA";
    ensure!(merge.is_file(), "{} is missing: {advice}", merge.display());

    let target = build::clone()?.join("target/pgo");
    let (counts, profile) = (target.join("counts"), target.join("orders.profdata"));
    let counting = build_with("-Cprofile-generate", &host, &target)?;
    if counts.exists() {
        fs::remove_dir_all(&counts)?;
    }
    Builder::new_current_thread().enable_all().build()?.block_on(train(&counting, &counts))?;
    build::run(Command::new(merge).arg("merge").arg("-o").arg(&profile).arg(&counts))?;
    build_with(&format!("-Cprofile-use={}", profile.display()), &host, &target)
}

fn build_with(flag: &str, host: &str, target: &Path) -> Result<PathBuf> {
    let mut cargo = build::cargo(&build::clone()?);
    // With `--target`, build scripts and macros do not get the flag.
    cargo.args(["build", "--release", "--package", "order-cluster", "--target", host]);
    // Unlike `RUSTFLAGS`, this variable keeps the spaces of a path.
    build::run(cargo.arg("--target-dir").arg(target).env("CARGO_ENCODED_RUSTFLAGS", flag))?;
    Ok(target.join(host).join("release/order-cluster"))
}

/// Runs three nodes under load. Each writes its file into `counts` when it ends in order.
async fn train(program: &Path, counts: &Path) -> Result<()> {
    let (dir, members) = (temporary_dir()?, free_addresses::<3>()?);
    let counting = || {
        let mut command = Command::new(program);
        command.env("LLVM_PROFILE_FILE", counts.join("%p.profraw"));
        command
    };
    let nodes = NodeProcess::cluster(counting, dir.path(), &members).await?;
    let mut customers = Customers::with_keys();
    for node in &nodes {
        for clients in CLIENTS {
            customers.place_for(node.address, clients, LOAD).await?;
        }
        // Code that has not run is optimized for size.
        customers.read(node).await?;
    }
    for node in nodes {
        node.stop().await?;
    }
    Ok(())
}

fn rustc_print(what: &str) -> Result<String> {
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let output = rustc.args(["--print", what]).output().context("cannot run rustc")?;
    ensure!(output.status.success(), "rustc: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
