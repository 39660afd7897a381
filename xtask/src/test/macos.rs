//! Checks the types of the code for macOS, on any system. It compiles no C, which would need the SDK of Apple.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{
    step::{self, Step, cargo_with},
    workspace::Workspace,
};

const MACOS: &str = "aarch64-apple-darwin";

/// Without `kafka`, whose build needs OpenSSL for macOS, and `mongodb`, whose driver takes minutes.
const PACKAGES: &str = "--package catga --package order-cluster --package xtask \
                        --features catga/personal,catga/postgres,catga/rabbitmq,catga/redis,catga/s3,catga/sqlite";

pub(super) fn check() -> Result<()> {
    step::run(Command::new("rustup").args(["target", "add", MACOS]))?;
    let mut check = cargo_with(&format!("check --locked --target {MACOS} {PACKAGES}"));
    check.arg("--target-dir").arg(Workspace::load()?.target.join("macos"));
    // Cargo does not run the build script of a library that is configured.
    for library in [&library_of_ring()?, "mimalloc", "zstd"] {
        check.arg("--config").arg(format!("target.{MACOS}.{library}.rustc-link-lib=[]"));
    }
    check.env("LIBSQLITE3_SYS_USE_PKG_CONFIG", "1");
    Step::program("macos", check).run()
}

/// The `links` of ring, which contains its version.
fn library_of_ring() -> Result<String> {
    let id = cargo_with("pkgid --locked ring").output()?;
    ensure!(id.status.success(), "cannot find ring: {id:?}");
    let id = String::from_utf8(id.stdout)?;
    let (_, version) = id.trim().rsplit_once('@').context("the id of ring has no version")?;
    Ok(format!("ring_core_{}_", version.replace('.', "_")))
}
