//! What is wrong with the setup of a node shows in `doctor`, and at the start.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crate::http::get;
use crate::program::{PROGRAM, Program, run_to_end};

const SINGLE: [&str; 2] = ["--nodes", "1"];

/// `doctor` for the data directory `data` in `dir`.
fn doctor(program: impl AsRef<Path>, dir: &Path) -> Command {
    let mut command = Command::new(program.as_ref());
    command.arg("doctor").current_dir(dir).env_clear().env("HOME", dir).env("DATA_DIR", "data");
    command
}

#[track_caller]
fn expect(command: &mut Command, code: i32, part: &str) {
    let output = command.output().expect("the program runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert!(output.status.code() == Some(code) && text.contains(part), "{}: {text}", output.status);
}

/// Runs a single node until it serves, and returns its log.
fn run_with(variable: &str, path: &Path) -> String {
    let program = Program::start_with(&SINGLE, &[(variable, &path.to_string_lossy())]);
    assert_eq!(get(program.port, "/livez", &[]).status, 200);
    program.terminate().1
}

#[test]
fn no_cluster_starts_in_the_data_of_a_single_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    run_with("DATA_DIR", &data);
    expect(doctor(PROGRAM, dir.path()).args(SINGLE), 0, "0 errors");
    expect(&mut doctor(PROGRAM, dir.path()), 1, "--nodes 1");
    let (code, log) = run_to_end(&[], &[("DATA_DIR", &data.to_string_lossy())]);
    assert!(code == 1 && log.contains("has the data of one node"), "{log}");
    assert!(!data.join("node1").exists());
}

#[test]
fn an_interrupted_copy_of_the_log_is_refused() {
    const FIRST: &str = "log/0000000000000001.log";
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path();
    run_with("DATA_DIR", data);
    // The spare segment, if the node had time to create it.
    let _ = fs::remove_file(data.join("log/0000000000000002.log"));
    let file = fs::File::options().write(true).open(data.join(FIRST)).expect("a segment");
    for len in [300, 0] {
        file.set_len(len).expect("cut");
        expect(Command::new(PROGRAM).arg("verify").arg(data), 1, "cut short");
        let (code, log) = run_to_end(&SINGLE, &[("DATA_DIR", &data.to_string_lossy())]);
        assert!(code == 1 && log.contains(FIRST) && log.contains("cut short"), "{log}");
    }
}

#[test]
fn an_unusable_backup_directory_is_a_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut doctor = doctor(PROGRAM, dir.path());
    expect(doctor.args(SINGLE).env("BACKUP_DIR", "./data/"), 0, "is the data directory");
    expect(doctor.env("BACKUP_DIR", "data/backups"), 0, "would be lost with it");
    expect(doctor.env("BACKUP_DIR", "backups"), 0, "a first start waits");
    let backups = dir.path().join("backups");
    fs::create_dir(&backups).expect("doctor has not created it");
    expect(&mut doctor, 0, "ok       backups");
    fs::write(backups.join("README"), "").expect("written");
    expect(&mut doctor, 0, "`README`");
    let log = run_with("BACKUP_DIR", &backups);
    assert!(log.contains("every backup to BACKUP_DIR will fail"), "{log}");
}

#[test]
fn a_link_without_a_target_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    symlink("unmounted", &data).expect("a link");
    expect(&mut doctor(PROGRAM, dir.path()), 1, "symbolic link");
    expect(doctor(PROGRAM, dir.path()).args(SINGLE), 1, "symbolic link to unmounted");
    let (code, log) = run_to_end(&SINGLE, &[("DATA_DIR", &data.to_string_lossy())]);
    assert!(code == 1 && log.contains("symbolic link to unmounted"), "{log}");
}

#[test]
fn a_member_needs_a_secret_and_must_be_reachable() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut doctor = doctor(PROGRAM, dir.path());
    expect(doctor.env("NODE_ID", "node1"), 0, "0 errors");
    assert!(!dir.path().join(".local").exists(), "doctor must not create the secret");
    expect(doctor.env("HOME", "/dev/null"), 1, "ERROR    secret");
    expect(doctor.env("CLUSTER_SECRET", "0123456789abcdef"), 0, "0 errors");
    // Not every machine has IPv6.
    let Ok(free) = TcpListener::bind("[::1]:0").and_then(|listener| listener.local_addr()) else {
        return;
    };
    expect(doctor.env("CLUSTER_MEMBERS", format!("http://{free}")), 0, "0 errors");
    expect(doctor.env("BIND", "127.0.0.1"), 1, "set BIND to ::1");
}

#[test]
fn missing_permissions_are_named() {
    const SEGMENT: &str = "data/log/0000000000000001.log";
    // Every user can reach it there.
    let dir = tempfile::tempdir_in("/tmp").expect("a directory");
    let at = |path| dir.path().join(path);
    for (path, mode) in [("", 0o755), ("data", 0o777), ("data/log", 0o777), ("backups", 0o555)] {
        fs::create_dir_all(at(path)).expect("made");
        fs::set_permissions(at(path), Permissions::from_mode(mode)).expect("set");
    }
    let mut command = doctor(PROGRAM, dir.path());
    // Root has all permissions, and another user may not reach the directory of the build.
    if rustix::process::geteuid().is_root() {
        let mut copy = Command::new("install");
        assert!(copy.arg(PROGRAM).arg(at("program")).status().expect("it runs").success());
        command = doctor(at("program"), dir.path());
        command.uid(65534).gid(65534);
    }
    expect(command.args(SINGLE).env("BACKUP_DIR", "backups"), 0, "will fail: cannot write to");
    fs::write(at(SEGMENT), "").expect("written");
    fs::set_permissions(at(SEGMENT), Permissions::from_mode(0o444)).expect("set");
    expect(&mut command, 1, SEGMENT);
}

#[test]
fn settings_that_fail_the_start_are_errors() {
    let dir = tempfile::tempdir().expect("a directory");
    for (settings, nodes, part) in [
        ("limits.deadline = '0s'", "1", "deadline"),
        ("cluster.heartbeat_interval = '5s'", "3", "heartbeat_interval"),
        ("http.tls_cert = 'a'\nhttp.tls_key = 'b'", "3", "cannot serve HTTPS"),
    ] {
        fs::write(dir.path().join("catga.toml"), settings).expect("written");
        expect(doctor(PROGRAM, dir.path()).args(["--nodes", nodes]), 1, part);
    }
    assert!(!dir.path().join("data").exists());
}

#[test]
fn the_directory_of_each_local_node_is_checked() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("data")).expect("created");
    fs::write(dir.path().join("data/node2"), "").expect("written");
    expect(&mut doctor(PROGRAM, dir.path()), 1, "node2");
}

#[test]
fn advice_about_data_fits_the_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let backups = dir.path().join("backups");
    fs::create_dir_all(&backups).expect("created");
    let of_data = data.to_string_lossy();
    let of_backups = backups.to_string_lossy();
    let program =
        Program::start_with(&SINGLE, &[("DATA_DIR", &*of_data), ("BACKUP_DIR", &*of_backups)]);
    assert_eq!(get(program.port, "/livez", &[]).status, 200);
    for tool in ["verify", "dump"] {
        expect(Command::new(PROGRAM).arg(tool).arg(&data), 1, "stop the node, or use a backup");
    }
    let at = format!("127.0.0.1:{}", program.port);
    expect(Command::new(PROGRAM).args(["backup", "--at", &at]).env("DATA_DIR", &data), 0, "backup");
    let mut restore = Command::new(PROGRAM);
    restore
        .args(["restore", "--name", "other"])
        .arg(&backups)
        .arg("--into")
        .arg(dir.path().join("new"));
    expect(&mut restore, 0, "needs `--nodes 1`");
}

#[test]
fn completions_are_for_the_name_of_the_link() {
    let dir = tempfile::tempdir().expect("a directory");
    let link = dir.path().join("linked");
    symlink(PROGRAM, &link).expect("a link");
    expect(Command::new(link).args(["completions", "fish"]), 0, "complete -c linked ");
}
