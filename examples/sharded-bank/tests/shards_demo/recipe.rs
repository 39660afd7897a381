//! Follows `docs/recipes/grow-to-shards.md`: runs the commands of that page, with free ports in place of its own.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use catga::http::{AdminToken, Routes, Server};
use catga::{Catga, Unique, UniqueValue};
use catga_cli::client::{Answer, Call, Client};
use catga_fleet::free_port;
use catga_testkit::Wait;
use serde_json::{Value, json};

const RECIPE: &str = include_str!("../../../../docs/recipes/grow-to-shards.md");
const TOKEN: &str = "the-token-of-all-nodes-and-commands";
const ACCOUNTS: u32 = 40;
const FIRST_DEPOSIT: i64 = 1000;

/// A shell in the directory of the operator.
struct Terminal<'a> {
    dir: &'a Path,
    old_port: u16,
    /// The port of the first of the four shards.
    new_port: u16,
}

/// The processes of a start command.
struct Nodes(Child);

/// Moves money, and knows what each account must have.
struct Customers {
    cents: Vec<i64>,
    random: fastrand::Rng,
}

impl Terminal<'_> {
    fn shell(&self, script: &str) -> Command {
        // In two steps, since a free port may contain the digits of the other port.
        let script = script.replace("5001", "OLD_PORT").replace("6001", "NEW_PORT");
        let script = script.replace("OLD_PORT", &self.old_port.to_string());
        let script = script.replace("NEW_PORT", &self.new_port.to_string());
        let program = Path::new(env!("CARGO_BIN_EXE_sharded-bank"));
        let mut command = Command::new("/bin/sh");
        command.args(["-e", "-c", &script]).current_dir(self.dir);
        command.env("PATH", program.parent().expect("a directory"));
        command.env("ADMIN_TOKEN", TOKEN).env("DRAIN_WAIT", "0s");
        command
    }

    /// Runs `script`, and returns all that it has printed.
    fn run(&self, script: &str, is_success: bool) -> String {
        let output = self.shell(script).output().expect("it starts");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.success(), is_success, "{script}:\n{text}");
        text
    }

    fn start(&self, line: &str) -> Nodes {
        let mut shell = self.shell(&line.replace("sharded-bank", "exec sharded-bank"));
        let mut nodes = Nodes(shell.stdout(Stdio::piped()).spawn().expect("it starts"));
        let lines = BufReader::new(nodes.0.stdout.as_mut().expect("a pipe")).lines();
        assert!(lines.map_while(Result::ok).any(|line| line.contains("Ctrl")), "{line}");
        nodes
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        let _ = Command::new("sh").args(["-c", &format!("kill {}", self.0.id())]).status();
        let _ = self.0.wait();
    }
}

impl Customers {
    async fn open_accounts(port: u16) -> Self {
        for account in 0..ACCOUNTS {
            let open = json!({ "account": account, "cents": FIRST_DEPOSIT });
            assert_eq!(send(port, Call::post("/accounts", &open)).await.status, 204);
        }
        Self { cents: vec![FIRST_DEPOSIT; ACCOUNTS as usize], random: fastrand::Rng::with_seed(1) }
    }

    /// Makes 30 transfers. One to the account after the last fails, and is compensated.
    async fn transfer(&mut self, port: u16) {
        for number in 0..30 {
            let from = self.random.u32(..ACCOUNTS);
            let to = if number == 0 { ACCOUNTS } else { self.random.u32(..ACCOUNTS) };
            let cents = self.random.i64(1..20);
            let transfer = json!({ "from": from, "to": to, "cents": cents });
            let answer = send(port, Call::post("/transfers", &transfer)).await;
            assert_eq!(answer.status, if to == ACCOUNTS { 404 } else { 204 }, "{answer:?}");
            if to < ACCOUNTS {
                self.cents[from as usize] -= cents;
                self.cents[to as usize] += cents;
            }
        }
    }

    async fn count_cents(&self, port: u16) {
        for (account, cents) in self.cents.iter().enumerate() {
            let balance = send(port, Call::get(format!("/accounts/{account}"))).await;
            assert_eq!(balance.json(), Some(*cents), "account {account}");
        }
        let total = json!({ "cents": i64::from(ACCOUNTS) * FIRST_DEPOSIT, "missing": [] });
        assert_eq!(send(port, Call::get("/total")).await.json(), Some(total));
    }
}

async fn send(port: u16, call: Call) -> Answer {
    Client::new(vec![([127, 0, 0, 1], port).into()]).send(&call).await.expect("an answer")
}

/// The blocks of shell commands in the recipe.
fn steps() -> Vec<&'static str> {
    let blocks = RECIPE.split("```sh\n").skip(1);
    blocks.map(|rest| rest.split_once("\n```").expect("the block ends").0).collect()
}

#[tokio::test]
async fn the_recipe_moves_one_application_to_four_shards_and_keeps_each_cent() {
    let [start_old, list_work, export, start_held, import, start_new] = steps()[..] else {
        panic!("the recipe has other steps than this test");
    };
    let dir = tempfile::tempdir().expect("a directory");
    let old_port = free_port(6);
    let terminal = Terminal { dir: dir.path(), old_port, new_port: old_port + 1 };

    let old = terminal.start(start_old);
    let mut customers = Customers::open_accounts(old_port).await;
    customers.transfer(old_port).await;

    terminal.run(list_work, true);
    let report = terminal.run(export, true);
    assert!(report.contains("unplaced: 0 events") && !report.contains("BLOCKS"), "{report}");
    check_other_exports(&terminal, export);

    assert_eq!(start_held, format!("CATGA_HOLD_JOBS=true {start_new}"));
    let held = terminal.start(start_held);
    let imported = terminal.run(import, true);
    for shard in 0..4 {
        let file = dir.path().join(format!("moved/accounts-{shard}.jsonl"));
        let events = fs::read_to_string(file).expect("a file").lines().count();
        assert!(report.contains(&format!("accounts-{shard}: {events} events")), "{report}");
        assert!(imported.contains(&format!("imported {events} events; 0 were")), "{imported}");
    }
    // A repeated import changes nothing.
    terminal.run(import, true);
    let refusal = terminal.run(&import.replace("--name move", "--name again"), false);
    assert!(refusal.contains("another import has written to this shard"), "{refusal}");
    customers.count_cents(old_port).await;
    customers.count_cents(terminal.new_port).await;
    drop(old);
    drop(held);

    let _new = terminal.start(start_new);
    for shard in 0..4 {
        customers.transfer(terminal.new_port + shard).await;
    }
    customers.count_cents(terminal.new_port + 3).await;
}

/// Checks the export of one shard, and the mistakes that the command names.
fn check_other_exports(terminal: &Terminal<'_>, export: &str) {
    let of_shard =
        |shard: &str| export.replace("all --into moved", &format!("{shard} --into single"));
    for (script, why) in [
        (export.to_owned(), "cannot create moved"),
        (of_shard("4"), "there is no shard 4 among 4"),
        (of_shard("any"), "expected the number of a shard"),
        (of_shard("2").replace(" --shards 4", ""), "such as `--shards 4`"),
    ] {
        let text = terminal.run(&script, false);
        assert!(text.contains(why), "{script}:\n{text}");
    }

    let output = terminal.shell(&(of_shard("2") + " -o json")).output().expect("it starts");
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let read = |name| fs::read_to_string(terminal.dir.join(name)).expect("a file");
    let lines = read("single");
    assert_eq!(lines, read("moved/accounts-2.jsonl"));
    let events = lines.lines().count();
    assert_eq!(
        report["shards"][2],
        json!({ "name": "accounts-2", "events": events, "file": "single" })
    );
    assert_eq!(report["shards"][1]["events"], read("moved/accounts-1.jsonl").lines().count());
    assert_eq!(report["shards"][1]["file"], Value::Null);
}

#[tokio::test]
async fn a_start_of_four_shards_on_the_data_of_one_names_the_recipe_and_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port(5);
    let terminal = Terminal { dir: dir.path(), old_port: port, new_port: port };
    let start_old = steps()[0];
    let old = terminal.start(start_old);
    let customers = Customers::open_accounts(port).await;
    drop(old);

    let refusal = terminal.run(&format!("{start_old} --shards 4"), false);
    assert!(refusal.contains("docs/recipes/grow-to-shards.md"), "{refusal}");
    let _old = terminal.start(start_old);
    customers.count_cents(port).await;
}

/// The bank's command line reads a node of another release, which has no shards and an index that they do not place.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_that_leaves_events_behind_writes_its_files_and_fails() {
    const IBANS: Unique = Unique::new("account.iban");
    let builder = Catga::builder().index(IBANS).portable_events::<UniqueValue>();
    let node = builder.start().await.expect("it starts");
    node.append([IBANS.claimed("DE17", &1_u32)]).await.expect("claimed");
    let port = free_port(1);
    let server = Server::new(node.clone(), Routes::new("Bank"))
        .listen(([127, 0, 0, 1], port).into())
        .admin(AdminToken::new(TOKEN).expect("a token"))
        .drain_on(std::future::pending());
    tokio::spawn(server.run());
    Wait::secs(30).until("it serves", || node.endpoint().is_some()).await;

    let dir = tempfile::tempdir().expect("a directory");
    let terminal = Terminal { dir: dir.path(), old_port: port, new_port: port };
    let report = terminal.run(steps()[2], false);
    assert!(report.contains("BLOCKS THE MOVE: 1 unique-values (account.iban)"), "{report}");
    let unplaced = fs::read_to_string(dir.path().join("moved/unplaced.jsonl")).expect("a file");
    assert_eq!(unplaced.lines().count(), 1);
}
