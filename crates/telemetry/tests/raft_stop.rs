//! The log omits the errors of openraft that only say that it has stopped, and keeps all others.

#![cfg(feature = "logs")]

use std::env;
use std::process::Command;

use catga_host::Environment;

/// Makes the test the program that logs.
const IS_PROGRAM: &str = "TEST_IS_PROGRAM";

const INNER: &str = "openraft::raft::raft_inner";

#[test]
fn failures_of_raft_are_logged_and_its_orderly_stop_is_not() {
    if env::var_os(IS_PROGRAM).is_some() {
        let _logging = catga_telemetry::start_logging(&Environment::of_process(), None);
        for why in ["raft stopped", "disk failed"] {
            tracing::error!(target: INNER, "failed to send RaftMsg to RaftCore: Vote, error: {why}");
            tracing::error!(target: INNER, "recv_msg: error: {why}");
            tracing::error!(target: INNER, "failed to receive from RaftCore: None");
        }
        tracing::error!(target: "openraft::raft", "with_raft_state: rx recv error: channel closed");
        tracing::error!(target: "openraft::core::raft_core", "RaftCore::main error: panicked");
        return tracing::error!(target: "shop", "error: raft stopped");
    }
    let mut program = Command::new(env::current_exe().expect("the test has a path"));
    let output = program.env_clear().env(IS_PROGRAM, "1").output().expect("it runs");
    let log = String::from_utf8_lossy(&output.stderr);
    let ends: Vec<_> = log.lines().filter_map(|line| line.rsplit("error: ").next()).collect();
    assert_eq!(ends, ["disk failed", "disk failed", "panicked", "raft stopped"], "{log}");
}
