//! Tests the poller of `--feed`, a singleton, while its holder is killed and paused.

use std::fs::{self, File};
use std::io::Write;
use std::time::Duration;

use catga_cli::TOKEN_FILE;
use catga_cli::client::{Answer, Call, Client};
use catga_fleet::{Server, ServerOptions, Servers};
use catga_testkit::Wait;
use order_cluster::feed::{LineTaken, TakeLine};
use order_cluster::messages::{CreateOrder, CustomerOrders};
use serde_json::Value;

use crate::operator::run_at;
use crate::program::PROGRAM;

const WAIT: Wait = Wait::secs(60).every_ms(50);

/// Enough lines that the poller is usually still busy when its process gets a signal.
const BATCH: u32 = 20;

/// The file of orders. The quantity of each order is the number of its line.
struct Feed {
    file: File,
    lines: u32,
}

impl Feed {
    fn append(&mut self, lines: u32) {
        for _ in 0..lines {
            self.lines += 1;
            let line = serde_json::to_string(&order(self.lines)).expect("JSON");
            writeln!(self.file, "{line}").expect("a line is written");
        }
    }

    /// Appends lines, and returns the event of one of them.
    async fn wait_until_polled(&mut self, server: &Server) -> LineTaken {
        let before = self.lines as usize;
        self.append(BATCH);
        wait_until_taken(server, before + 1).await.pop().expect("an event")
    }
}

fn order(quantity: u32) -> CreateOrder {
    CreateOrder { product_id: "PROD-001".to_owned(), quantity, customer_id: "ann".to_owned() }
}

async fn as_operator(server: &Server, call: Call) -> Option<Answer> {
    let token = fs::read_to_string(server.options().dir.join(TOKEN_FILE)).expect("a token");
    let call = call.header("authorization", format!("Bearer {}", token.trim()));
    Client::new(vec![server.address()]).timeout(Duration::from_secs(30)).send(&call).await.ok()
}

/// Returns the history of the feed, once it has at least `lines` events.
async fn wait_until_taken(server: &Server, lines: usize) -> Vec<LineTaken> {
    let mut taken = Vec::new();
    WAIT.until_async(&format!("{lines} lines are taken"), async || {
        let answer = as_operator(server, Call::get("/streams/feed/orders?limit=1000")).await;
        let page = answer.and_then(|answer| answer.json::<Value>()).unwrap_or_default();
        let data =
            page["events"].as_array().into_iter().flatten().map(|event| event["data"].clone());
        taken = data.map(|data| serde_json::from_value(data).expect("an event")).collect();
        taken.len() >= lines
    })
    .await;
    taken
}

/// True if the log of the process says that it runs the poller.
fn is_polling(server: &Server) -> bool {
    let log = server.log_since_start();
    log.rfind("a singleton runs on this node") > log.rfind("a singleton has ended")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poller_runs_on_one_node_through_a_kill_and_a_pause() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("orders.jsonl");
    let mut feed = Feed { file: File::create(&path).expect("a file"), lines: 0 };
    let first_port = catga_fleet::free_port(3);
    let options = ServerOptions::cluster(PROGRAM, dir.path()).into_iter().map(|options| {
        let port = first_port.to_string();
        let path = path.to_str().expect("UTF-8");
        options
            .arguments(["--port", &port, "--feed", path])
            .variable("CATGA__LIMITS__LEASE_TIME", "2s")
            .variable("RUST_LOG", "warn,catga_runtime::leases=info")
    });
    let mut servers = Servers::new(options.collect(), first_port);
    servers.spawn().expect("the nodes start");
    servers.wait_until_ready().await.expect("the nodes are ready");
    let index_of =
        |node: &str| (0..3).find(|index| node == format!("node{}", index + 1)).expect(node);

    let first = feed.wait_until_polled(&servers.all()[0]).await;
    let killed = index_of(&first.node);
    servers.kill(&[killed]).expect("the holder is killed");
    let second = feed.wait_until_polled(&servers.all()[(killed + 1) % 3]).await;
    assert!(second.token > first.token && second.node != first.node, "{first:?}, {second:?}");
    servers.server_mut(killed).spawn().expect("it starts again");
    servers.wait_until_ready().await.expect("it is ready");

    let second = feed.wait_until_polled(&servers.all()[killed]).await;
    let paused = index_of(&second.node);
    let other = (index_of(&second.node) + 1) % 3;
    servers.server_mut(paused).pause().expect("the holder is paused");
    let third = feed.wait_until_polled(&servers.all()[other]).await;
    assert!(third.token > second.token && third.node != second.node, "{second:?}, {third:?}");
    let taken = wait_until_taken(&servers.all()[other], feed.lines as usize).await;
    servers.server_mut(paused).resume().expect("it is resumed");

    // The pause rarely falls just before the poller sends a command. So the test sends that late command itself. It is
    // for the next line, so only its token keeps it from counting.
    let start = taken.last().expect("an event").end;
    let token = second.token;
    let late = TakeLine { start, bytes: 1, order: order(1), node: second.node, token };
    WAIT.until_async("the late command is refused", async || {
        let answer = as_operator(&servers.all()[paused], Call::post("/feed/lines", &late)).await;
        let Some(answer) = answer.filter(|answer| !answer.is_retryable()) else { return false };
        let problem = answer.json::<Value>().expect("JSON");
        assert_eq!(problem["code"], "lease-lost", "{answer:?}");
        true
    })
    .await;

    feed.append(5);
    let taken = wait_until_taken(&servers.all()[paused], feed.lines as usize).await;
    for (before, after) in taken.iter().zip(&taken[1..]) {
        let is_same_holder = (before.token, &before.node) == (after.token, &after.node);
        assert!(is_same_holder || before.token < after.token, "{before:?}, {after:?}");
    }
    WAIT.until_async("each line is one order", async || {
        let answer = as_operator(&servers.all()[paused], Call::get("/orders/customer/ann")).await;
        let orders = answer.and_then(|answer| answer.json::<CustomerOrders>());
        orders.is_some_and(|page| page.orders.iter().map(|order| order.quantity).eq(1..=feed.lines))
    })
    .await;
    WAIT.until("only the listed holder polls", || {
        let listed = run_at(&servers.all()[other], &["leases"], &["-o", "json"]);
        let listed: Value = serde_json::from_str(&listed.unwrap_or_default()).unwrap_or_default();
        let polling = servers.all().iter().filter(|server| is_polling(server));
        let polling = Vec::from_iter(polling.map(|server| server.options().node.as_str()));
        listed["items"][0]["node"].as_str().is_some_and(|holder| polling == [holder])
    })
    .await;
    servers.stop().await.expect("a graceful shutdown");
}
