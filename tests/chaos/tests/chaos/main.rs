//! Short runs of the chaos program; `cargo xtask chaos` runs longer ones with a release build.

mod disks;
mod networks;
mod read_only_root;

// Private modules of the library. Their tests need root, so they cannot be unit tests.
#[path = "../../src/command.rs"]
mod command;
#[allow(dead_code, reason = "the library uses the rest")]
#[path = "../../src/disk.rs"]
mod disk;
#[allow(dead_code, reason = "the library uses the rest")]
#[path = "../../src/network.rs"]
mod network;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Once;

use catga_servers::require_root;
use catga_testkit::Wait;
use serde_json::{Value, json};

const PROGRAM: &str = env!("CARGO_BIN_EXE_catga-chaos");

/// Returns the program of the nodes. `cargo xtask test` has built it; any other run builds it here.
fn order_cluster() -> PathBuf {
    static BUILT: Once = Once::new();
    BUILT.call_once(|| {
        if std::env::var_os("CATGA_WORKSPACE_BUILT").is_some() {
            return;
        }
        let build = "build --quiet --locked --profile test --workspace --bin order-cluster";
        let built = Command::new(env!("CARGO")).args(build.split(' ')).status();
        assert!(built.expect("cargo runs").success());
    });
    Path::new(PROGRAM).with_file_name("order-cluster")
}

/// Runs the program and returns its exit code and output.
fn chaos(dir: &Path, arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(PROGRAM);
    command.arg("--dir").arg(dir).arg("--program").arg(order_cluster()).args(arguments);
    let output = command.output().expect("it runs");
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

/// Returns a count of the printed table.
fn count(said: &str, row: &str) -> u64 {
    let lines = said.lines().map(str::trim);
    let counts = lines.filter_map(|line| line.strip_prefix(row)?.trim().parse().ok());
    counts.max().unwrap_or_else(|| panic!("no {row}: {said}"))
}

#[test]
fn cluster_passes_all_checks_under_faults() {
    let dir = tempfile::tempdir().expect("a directory");
    let counts = dir.path().join("all.json");
    let counting = ["--counts", counts.to_str().expect("a path of letters")];
    // This seed begins with faults of processes, then of name servers, logs and open files.
    let arguments = ["--minutes", "0.35", "--seed", "1338"];
    let (code, said) = chaos(dir.path(), &[&arguments[..], &counting].concat());
    assert_eq!(code, Some(0), "{said}");
    assert!(count(&said, "acknowledged") > 100, "{said}");
    let sum = |rows: &[&str]| rows.iter().map(|row| count(&said, row)).sum::<u64>();
    let kills =
        ["leader kills", "follower kills", "majority kills", "all kills", "stops", "pauses"];
    assert!(sum(&kills) > 0, "{said}");
    assert!(sum(&kills) + sum(&["bad logs", "few files", "strangers"]) > 2, "{said}");
    let made = count(&said, "backups");
    assert!(made + count(&said, "backups failed") > 0, "{said}");
    assert_eq!(count(&said, "restores"), made.min(2), "{said}");
    let added = std::fs::read_to_string(counts).expect("counts");
    assert!(added.contains(r#""runs": 1"#), "{added}");
    assert_eq!(std::fs::read_to_string(dir.path().join("counts.json")).expect("counts"), added);
}

#[test]
fn false_acknowledgement_fails_the_run() {
    let dir = tempfile::tempdir().expect("a directory");
    let (code, said) = chaos(dir.path(), &["--minutes", "0.02", "--seed", "1", "--lie"]);
    assert_eq!(code, Some(1), "{said}");
    assert!(count(&said, "lost") > 0 && said.contains("--seed 1"), "{said}");
    assert!(
        !dir.path().join("counts.json").exists(),
        "the counts must not include this run: {said}"
    );
    let runs = std::fs::read_dir(dir.path()).expect("a directory").flatten();
    let kept: Vec<_> = runs.flat_map(|run| run.path().read_dir()).flatten().flatten().collect();
    assert!(kept.iter().any(|file| file.file_name() == "history.jsonl"), "{kept:?}");
}

#[test]
fn failure_of_the_harness_has_its_own_exit_code() {
    let dir = tempfile::tempdir().expect("a directory");
    let missing = dir.path().join("no-program");
    let mut command = Command::new(PROGRAM);
    command.arg("--dir").arg(dir.path()).arg("--program").arg(missing);
    let output = command.output().expect("it runs");
    assert_eq!(output.status.code(), Some(3), "{output:?}");
}

/// Returns the networks of the process `pid` and the mounts in `dir`.
fn left(pid: u32, dir: &Path) -> Vec<String> {
    let networks = std::fs::read_dir("/run/netns").into_iter().flatten().flatten();
    let networks = networks.map(|network| network.file_name().to_string_lossy().into_owned());
    let networks = networks.filter(|network| network.starts_with(&format!("catga{pid}-")));
    let mounts = std::fs::read_to_string("/proc/self/mounts").expect("they can be read");
    let dir = dir.to_string_lossy().into_owned();
    let mounts = mounts.lines().filter(|mount| mount.contains(&dir)).map(ToOwned::to_owned);
    networks.chain(mounts).collect()
}

const WAIT: Wait = Wait::secs(60).every_ms(20);

#[test]
fn interrupted_run_removes_networks_and_mounts() {
    require_root().expect("root");
    let dir = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(PROGRAM);
    command.arg("--dir").arg(dir.path()).arg("--program").arg(order_cluster());
    let mut child =
        command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts");
    let pid = child.id();
    let is_at_work = || {
        let runs = std::fs::read_dir(dir.path()).into_iter().flatten().flatten();
        let mut faults = runs.map(|run| run.path().join("nemesis.jsonl"));
        faults.any(|path| std::fs::metadata(path).is_ok_and(|faults| faults.len() > 0))
    };
    WAIT.blocking_until("a fault is recorded", is_at_work);
    let stop = Command::new("kill").args(["-INT", &pid.to_string()]).status();
    assert!(stop.expect("kill runs").success());
    let status = child.wait().expect("it ends");
    assert_eq!(status.code(), Some(3));
    assert_eq!(left(pid, dir.path()), [""; 0]);
}

/// Runs the program with the words of `line` and the file of counts `counts`. Returns its exit code and output.
fn run(line: &str, counts: &Path) -> (Option<i32>, String) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(PROGRAM);
    command.args(line.split(' ')).arg("--dir").arg(dir.path()).arg("--counts").arg(counts);
    let output = command.output().expect("it runs");
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

/// Runs a small workload for a few seconds. Returns the exit code, the output, and what became of `counts`.
fn workload(line: &str, counts: &Value) -> (Option<i32>, String, Value) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let commit = catga_check::current_commit();
    std::fs::write(&file, json!({&commit: counts}).to_string()).expect("written");
    let (code, said) = run(&format!("{line} --clients 4"), file.path());
    let counts = serde_json::from_slice::<Value>(&std::fs::read(&file).expect("counts"));
    (code, said, counts.expect("JSON")[&commit].take())
}

#[test]
fn workload_passes_its_audit_under_faults() {
    let before = json!({"faults": {"raft": {"runs": 2, "orders": 5}, "nats": {"runs": 7}}});
    let (code, said, counts) =
        workload("--workload --segment-kib 32 --minutes 0.08 --seed 1", &before);
    assert_eq!(code, Some(0), "{said}");
    assert!(["kills", "stops", "pauses"].iter().any(|row| count(&said, row) > 0), "{said}");
    let (raft, nats) = (&counts["faults"]["raft"], &counts["faults"]["nats"]);
    assert_eq!([&raft["runs"], &raft["failed"], &nats["runs"]], [3, 0, 7]);
    assert_eq!(raft["orders"], count(&said, "orders") + 5);
}

#[test]
fn workload_names_the_faults_that_it_leaves_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(PROGRAM);
    command.args("--workload --segment-kib 32 --minutes 0 --clients 4 --dir".split(' '));
    for program in ["mkfs.ext4", "strace"] {
        std::os::unix::fs::symlink("/bin/false", dir.path().join(program)).expect("a link");
    }
    let output = command.arg(dir.path()).env("PATH", dir.path()).output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    for fault in ["power cuts", "full disks", "slow disks"] {
        assert!(said.contains(&format!("{fault} were left out: ")), "{said}");
    }
}

#[test]
fn soaks_of_orders_and_of_sagas_pass() {
    for load in ["orders", "sagas"] {
        let (code, said, counts) = workload(&format!("--soak {load} --orders 100"), &json!({}));
        assert_eq!(code, Some(0), "{said}");
        assert!(count(&said, "orders") >= 100, "{said}");
        let rows = counts["soaks"]["raft"][0]["growth"].as_array().expect("rows");
        assert_eq!(rows.len(), 3 * 9, "{counts}");
    }
}

#[test]
fn planted_leak_of_the_heap_fails_a_soak() {
    // So few orders show only a large leak.
    let (code, said, _) = workload("--soak --orders 300 --leak 250000", &json!({}));
    assert_eq!(code, Some(1), "{said}");
    for resource in ["memory", "heap"] {
        let leaks = |line: &str| line.contains(resource) && line.ends_with("LEAKS");
        assert!(said.lines().any(leaks), "{said}");
    }
}

#[test]
fn surplus_order_fails_the_audit_of_a_soak() {
    let (code, said, _) = workload("--soak --minutes 0 --lie", &json!({}));
    assert!(code == Some(1) && said.contains("the view of node3 has"), "{said}");
}

#[test]
fn wrong_options_are_explained_before_anything_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let counts = dir.path().join("missing/counts.json");
    let minutes = ["-1", "NaN", "inf", "1e300", "soon"].map(|it| format!("--minutes {it}"));
    let minutes = minutes.iter().map(|line| (line.as_str(), "a number from 0 to 10080"));
    let others = [("--clients 0", "0 is not in 1..="), ("--segment-kib 0", "0 is not in 2..=")];
    for (wrong, why) in minutes.chain(others) {
        for mode in ["--seed 1", "--workload", "--soak"] {
            let (code, said) = run(&format!("{mode} {wrong}"), &counts);
            assert!(code == Some(2) && said.contains(why), "{mode} {wrong}: {said}");
        }
    }
    for line in ["--soak --workload", "--soak --nodes 5", "--workload --former x", "--over nats"] {
        assert_eq!(run(line, &counts).0, Some(2), "{line}");
    }
    for line in ["--soak carts", "--soak --orders 9 --minutes 1", "--workload --orders 9"] {
        assert_eq!(run(line, &counts).0, Some(2), "{line}");
    }
    let (code, said) = run("--soak", &counts);
    assert!(code == Some(3) && said.contains("missing/counts.json"), "{said}");
}

#[test]
fn doubled_command_fails_the_audit_of_the_workload() {
    let (code, said, _) = workload("--workload --segment-kib 32 --minutes 0 --lie", &json!({}));
    assert_eq!(code, Some(1), "{said}");
    for wrong in ["the aggregates have", "the view of node1", "the table of node3"] {
        assert!(said.contains(wrong), "{said}");
    }
}
