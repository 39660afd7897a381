//! Runs the example with real processes.

#[path = "shards_demo/recipe.rs"]
mod recipe;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use catga_cli::client::{Answer, Call, Client};
use catga_fleet::free_port;
use catga_servers::Nats;
use serde_json::json;

const SECRET: &str = "the-secret-of-the-shards";

/// The program in `dir`. Words of `line` with a `=` are variables.
fn bank(dir: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sharded-bank"));
    command.current_dir(dir).env("DRAIN_WAIT", "0s");
    command.envs(line.split(' ').filter_map(|word| word.split_once('=')));
    command.args(line.split(' ').filter(|word| !word.contains('=')));
    command
}

fn expect(dir: &Path, line: &str, is_success: bool, part: &str) {
    let output = bank(dir, line).output().expect("it starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() == is_success && text.contains(part), "{line}:\n{text}");
}

/// Two shards of one node each.
struct Running {
    parent: Child,
    port: u16,
}

impl Running {
    fn start(dir: &Path, variables: &str) -> Self {
        let port = free_port(3);
        let mut command = bank(dir, &format!("{variables} --shards 2 --nodes 1 --port {port}"));
        let mut started =
            Self { parent: command.stdout(Stdio::piped()).spawn().expect("it starts"), port };
        let lines = BufReader::new(started.parent.stdout.as_mut().expect("a pipe")).lines();
        assert!(lines.map_while(Result::ok).any(|line| line.contains("2 processes form 2 shards")));
        started
    }

    async fn send(&self, shard: u16, call: Call) -> Answer {
        let mut client = Client::new(vec![([127, 0, 0, 1], self.port + shard).into()]);
        client.send(&call).await.expect("an answer")
    }

    async fn check_a_transfer(&self) {
        for account in 0..6 {
            let open = Call::post("/accounts", &json!({"account": account, "cents": 100}));
            assert_eq!(self.send(0, open).await.status, 204);
        }
        for shard in 0..2 {
            let transfer = Call::post("/transfers", &json!({"from": 1, "to": 2, "cents": 30}));
            self.send(shard, transfer.keyed("t-1")).await;
            let read = Call::get("/accounts/2");
            assert_eq!(self.send(1 - shard, read).await.json(), Some(130));
            let total = self.send(shard, Call::get("/total")).await.json();
            assert_eq!(total, Some(json!({"cents": 600, "missing": []})));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let stop = format!("kill {}", self.parent.id());
        drop((Command::new("sh").args(["-c", &stop]).status(), self.parent.wait()));
    }
}

#[test]
fn the_cents_add_up_after_kills() {
    let dir = tempfile::tempdir().expect("a directory");
    expect(dir.path(), "--demo --nodes 1", true, "Passed");
}

#[tokio::test]
async fn one_flag_runs_shards_that_keep_their_backups_and_their_number() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("all")).expect("created");
    let running =
        Running::start(dir.path(), &format!("BACKUP_DIR=all SHARDS__OTHER_SECRET={SECRET}"));
    running.check_a_transfer().await;
    for (caller, secret, status) in
        [("accounts-1", SECRET, 200), ("accounts-1", "", 401), ("shop", SECRET, 403)]
    {
        let call = Call::post(format!("/catga/shards/{caller}/catga/call/account.sum"), &json!({}));
        let answer =
            running.send(0, call.header("authorization", format!("Bearer {secret}"))).await;
        assert_eq!(answer.status, status, "{answer:?}");
    }
    let port = running.port;
    let backup = format!("backup --shards 2 --shard 1 --at localhost:{}", port + 1);
    expect(dir.path(), &backup, true, "backup 1 of");
    drop(running);
    expect(dir.path(), "sagas check all/accounts-1 --shards 2 --shard 1", true, "");
    expect(dir.path(), &format!("--shards 3 --nodes 1 --port {port}"), false, "no data moves");
}

#[tokio::test]
async fn shards_on_one_nats_server_have_a_journal_each() {
    let dir = tempfile::tempdir().expect("a directory");
    let nats = Nats::start("").expect("NATS");
    let url = nats.url();
    let variables =
        format!("Journal__In=jetstream Catga__App=test Nats__Url={url} SHARDS__NATS__URL={url}");
    Running::start(dir.path(), &variables).check_a_transfer().await;
}

#[test]
fn incomplete_settings_are_named() {
    let dir = tempfile::tempdir().expect("a directory");
    for (line, part) in [
        ("doctor --shard 4", "no shard 4 among 4"),
        ("doctor NODE_ID=node1", "SHARDS__OWN"),
        ("certificates tls", "SHARDS__OWN"),
        ("doctor --shard 1", "SHARDS__SECRET"),
        ("doctor SHARDS__SECRET=short", "16 bytes"),
        (&format!("doctor --shard 1 SHARDS__SECRET={SECRET} BIND=127.0.0.1"), "SHARDS__URLS"),
    ] {
        expect(dir.path(), &format!("SHARDS__COUNT=4 {line}"), false, part);
    }
    std::fs::create_dir_all(dir.path().join("data/sharded-bank/a")).expect("a directory");
    std::fs::write(dir.path().join("data/sharded-bank/a/identity"), "").expect("a file");
    expect(dir.path(), "NODE_ID=a --shards 4 --shard 0", false, "/a has a journal");
}

#[test]
fn the_pods_of_each_shard_get_valid_settings_and_the_urls_of_its_members() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/shards.sh"));
    let manifest = script.args(["accounts", "2", "bank:1"]).output().expect("it starts").stdout;
    let manifest: String = String::from_utf8_lossy(&manifest).split_whitespace().collect();
    let sets: Vec<_> =
        manifest.split("---").filter(|document| document.contains("kind:StatefulSet")).collect();
    assert_eq!(sets.len(), 2);
    for (number, set) in sets.into_iter().enumerate() {
        let variables = set.split("-{name:").filter_map(|entry| entry.strip_suffix("'}"));
        let variables = variables.collect::<Vec<_>>().join(" ").replace(",value:'", "=");
        let shard = format!("accounts-{number}");
        let (_, urls) = variables.split_once("URLS=").expect("URLs");
        assert!(set.contains(&format!(">-{}-name:", urls.replace("{shard}", &shard))), "{set}");
        assert!(
            set.contains("shard-of:accounts") && set.contains("name:accountskey:cluster-secret")
        );
        let show = format!("{variables} BACKUP_DIR=all config show");
        expect(dir.path(), &show, true, &format!("all/{shard}"));
    }
}
