//! The program of `catga new` in processes of its own, with its journal on each kind of server.

use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use catga::host::Backoff;
use catga_cli::client::{Call, Client};
use catga_fleet::{Server, ServerOptions, free_port};
use catga_servers::{MongoSet, Nats, Postgres, Redis};
use serde_json::{Value, json};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_starter-on-servers");

type Variables<'a> = &'a [(&'static str, &'a str)];

/// The working directory of the program.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(dir.path().join("backups")).expect("created");
        Self(dir)
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn node(&self, name: &str, variables: Variables<'_>) -> ServerOptions {
        let options = ServerOptions::new(PROGRAM, self.path(name)).node(name);
        let options = options.variable("BACKUP_DIR", self.path("backups"));
        variables.iter().fold(options, |options, &(name, value)| options.variable(name, value))
    }

    async fn start(&self, name: &str, variables: Variables<'_>) -> Server {
        Server::start(self.node(name, variables)).await.expect("it starts")
    }

    async fn refusal(&self, name: &str, variables: Variables<'_>) -> String {
        Server::start(self.node(name, variables)).await.expect_err("it stops").to_string()
    }

    fn command(&self, line: &str, variables: Variables<'_>) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args(line.split(' ')).current_dir(&self.0).env_clear().envs(variables.to_vec());
        command
    }

    fn run(&self, line: &str, variables: Variables<'_>) {
        let output = self.command(line, variables).output().expect("it runs");
        assert!(output.status.success(), "{line}: {output:?}");
    }

    /// Pays the sample order, makes a backup, and stops the node.
    async fn pay_and_back_up(&self, mut node: Server) {
        wait_until_paid(node.address()).await;
        self.run(&format!("backup --at {}", node.address()), &[("DATA_DIR", &node.options().node)]);
        node.stop().await.expect("it stops");
    }
}

async fn send(at: SocketAddr, call: Call) -> Value {
    let backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(200));
    let answered =
        Client::new(vec![at]).send_until_answered(&call, Duration::from_secs(90), backoff).await;
    answered.expect("an answer").answer.json().unwrap_or_default()
}

async fn sales(at: SocketAddr) -> Value {
    send(at, Call::get("/sales").header("catga-read", "linearizable")).await
}

/// Waits for the sample order of the program, and pays it.
async fn wait_until_paid(at: SocketAddr) {
    let placed = async {
        while sales(at).await["orders"] != 1 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(90), placed).await.expect("the sample order");
    send(at, Call::post("/orders/1/payment", &json!({})).keyed("payment-of-the-sample")).await;
}

async fn assert_paid_in(store: &str, at: SocketAddr) {
    assert_eq!(send(at, Call::get("/cluster/status")).await["durability"]["log"], store);
    assert_eq!(sales(at).await["cents"], 2900);
}

/// A node takes a payment, and a node with an empty disk has it after the first one has stopped.
async fn check_store(store: &str, connections: Variables<'_>) {
    let (machine, variables) = (Machine::new(), [connections, &[("Journal__In", store)]].concat());
    let mut first = machine.start("first", &variables).await;
    wait_until_paid(first.address()).await;
    first.stop().await.expect("it stops");
    let second = Server::start(machine.node("second", &variables).arguments([""; 0])).await;
    assert_paid_in(store, second.as_ref().expect("it needs no options").address()).await;
}

#[tokio::test]
async fn the_program_runs_on_redis() {
    let (nats, redis) = (Nats::start("").expect("a server"), Redis::start(&[]).expect("a server"));
    check_store("redis", &[("Nats__Url", &nats.url()), ("Redis__Connection", &redis.url())]).await;
}

#[tokio::test]
async fn the_program_runs_on_mongodb() {
    let (nats, set) = (Nats::start("").expect("a server"), MongoSet::start(1).expect("a set"));
    check_store("mongodb", &[("Nats__Url", &nats.url()), ("Mongo__Connection", &set.url())]).await;
}

#[tokio::test]
async fn a_file_puts_all_nodes_of_the_machine_on_postgres() {
    let machine = Machine::new();
    // These nodes run as a deployment does, so their server must sync.
    let postgres = Postgres::start(&["fsync=on"]).expect("a server");
    let text = format!("journal.in = 'postgres'\npostgres.connection = '{}'", postgres.url());
    std::fs::write(machine.path("catga.toml"), text).expect("written");
    machine.run("doctor", &[]);
    let port = free_port(3);
    let mut all = tokio::process::Command::from(machine.command(&format!("--port {port}"), &[]));
    let _all = all.stdout(Stdio::null()).kill_on_drop(true).spawn().expect("it runs");
    wait_until_paid(([127, 0, 0, 1], port).into()).await;
    assert_paid_in("postgres", ([127, 0, 0, 1], port + 2).into()).await;
    let (url, parent) = (postgres.url(), machine.path("data"));
    let variables =
        [("Journal__In", "postgres"), ("Postgres__Connection", &*url), ("DATA_DIR", &*parent)];
    let error = machine.refusal("fourth", &variables).await;
    assert!(error.contains("several nodes"), "{error}");
}

#[tokio::test]
async fn a_local_journal_stops_the_start_until_a_restore_has_moved_it() {
    let (machine, postgres) = (Machine::new(), Postgres::start(&[]).expect("a server"));
    machine.pay_and_back_up(machine.start("node1", &[]).await).await;
    let url = postgres.url();
    let variables = [("Journal__In", "postgres"), ("Postgres__Connection", &*url)];
    let with = |more| [variables[0], variables[1], more];
    let parent = machine.path("");
    for error in [
        machine.refusal("node1", &variables).await,
        machine.refusal("renamed", &with(("DATA_DIR", &*parent))).await,
    ] {
        assert!(error.contains("--to postgres"), "{error}");
    }
    machine.run("restore backups --to postgres --into moved --name moved", &variables);
    // Without NODE_ID, the node takes the name that its directory has.
    let moved = machine.start("moved", &with(("NODE_ID", ""))).await;
    assert_paid_in("postgres", moved.address()).await;
}

#[tokio::test]
async fn a_node_begins_no_journal_beside_that_of_its_stopped_peers() {
    let (nats, redis) = (Nats::start("").expect("a server"), Redis::start(&[]).expect("a server"));
    let (machine, nats_url, redis_url) = (Machine::new(), nats.url(), redis.url());
    let in_jetstream = [("Nats__Url", &*nats_url), ("Journal__In", "jetstream")];
    let in_redis = [in_jetstream[0], ("Journal__In", "redis"), ("Redis__Connection", &*redis_url)];
    machine.pay_and_back_up(machine.start("first", &in_redis).await).await;

    let error = machine.refusal("second", &in_jetstream).await;
    let marker = concat!("CATGA_", env!("CARGO_PKG_NAME"), "+store");
    assert!(error.contains("set Journal__In=redis") && error.contains(marker), "{error}");

    machine.run("restore backups --to nats --into moved --name moved", &in_jetstream);
    let moved = machine.start("moved", &in_jetstream).await;
    assert_paid_in("jetstream", moved.address()).await;
}
