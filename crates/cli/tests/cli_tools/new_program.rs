//! Cargo accepts the program of `catga new`. It works offline, so it needs the crates that a build of the workspace
//! has downloaded.

use std::process::Command;

use crate::starter::{clone, new, read};

/// The long tier builds all dependencies again, in a directory that later runs reuse. The others only resolve them.
#[test]
fn cargo_tests_a_new_program_with_the_versions_of_the_clone() {
    let dir = tempfile::tempdir().expect("a directory");
    new(dir.path(), &["shop"]).expect("it is written");
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .current_dir(dir.path().join("shop"))
        .env("CARGO_TARGET_DIR", clone().join("target/starter"));
    let is_long = std::env::var_os("CATGA_LONG_TESTS").is_some();
    let arguments: &[&str] = if is_long { &["test"] } else { &["tree", "--depth", "1"] };
    let output = cargo.args(arguments).arg("--offline").output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}{said}", String::from_utf8_lossy(&output.stdout));
    assert!(!said.contains("warning"), "{said}");
    let ours = read(clone().join("Cargo.lock"));
    let theirs = read(dir.path().join("shop/Cargo.lock"));
    for checksum in theirs.lines().filter(|line| line.starts_with("checksum")) {
        assert!(ours.contains(checksum), "{checksum}");
    }
    // Only this build lacks the features of the servers.
    for store in ["nats", "postgres", "redis", "mongodb"].into_iter().filter(|_| is_long) {
        let mut run = Command::new(env!("CARGO"));
        run.current_dir(dir.path().join("shop")).args(["run", "--offline", "--", "doctor"]);
        run.env("CARGO_TARGET_DIR", clone().join("target/starter")).env("Journal__In", store);
        let said = String::from_utf8(run.output().expect("it runs").stderr).expect("UTF-8");
        assert!(said.contains(&format!("without the feature `{store}`")), "{said}");
    }
}
