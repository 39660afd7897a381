//! Starts nodes, runs the command line of an operator, and sends requests.

use std::path::Path;
use std::time::Duration;

use catga_cli::client::{Answer, Call, Client};
use catga_fleet::{Server, ServerOptions, Servers, Status};
use order_cluster::messages::CreateOrder;

use crate::program::{PROGRAM, command};

/// Starts three nodes with their data in `dir`, and waits until they are ready.
pub(crate) async fn start_cluster(dir: &Path) -> Servers {
    Servers::start(ServerOptions::cluster(PROGRAM, dir)).await.expect("the nodes start")
}

/// Runs the program. Returns its standard output, or all of its output if it fails.
pub(crate) fn run(words: &[&str], variables: &[(&str, &str)]) -> Result<String, String> {
    let output = command(PROGRAM, words, variables, None).output();
    let output = output.expect("the program runs");
    let text = |bytes| String::from_utf8(bytes).expect("UTF-8");
    if output.status.success() {
        Ok(text(output.stdout))
    } else {
        Err(text(output.stdout) + &text(output.stderr))
    }
}

/// Runs a `tool` against a node, with the admin token in its data directory.
pub(crate) fn run_at(server: &Server, tool: &[&str], words: &[&str]) -> Result<String, String> {
    let at = format!("http://{}", server.address());
    let dir = server.options().dir.to_str().expect("UTF-8");
    run(&[tool, &["--at", &at], words].concat(), &[("DATA_DIR", dir)])
}

/// Places an order of the customer `ann`.
pub(crate) async fn order(server: &Server, key: &str) -> Answer {
    let product_id = "PROD-001".to_owned();
    let customer_id = "ann".to_owned();
    let order = CreateOrder { product_id, quantity: 1, customer_id };
    let call = Call::post("/orders", &order).keyed(key);
    let answer = Client::new(vec![server.address()]).send(&call).await.expect("a response");
    assert_eq!(answer.status, 201, "{answer:?}");
    answer
}

/// Waits until the status of the node meets a condition.
pub(crate) async fn wait_until(server: &Server, what: &str, condition: impl Fn(&Status) -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(60), async {
        while !server.status().await.as_ref().is_some_and(&condition) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}

pub(crate) fn voters(status: &Status) -> usize {
    status.members.iter().filter(|member| member.has_vote).count()
}
