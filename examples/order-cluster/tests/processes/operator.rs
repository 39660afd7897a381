//! Starts nodes, runs the command line of an operator, and sends requests.

use std::path::Path;

use catga_cli::client::{Answer, Client};
use catga_crash_test::harness::{Order, Patience, order_call, orders_of};
use catga_fleet::{Server, ServerOptions, Servers, Status};

use crate::program::{PROGRAM, WAIT, command};

/// How long a request is repeated.
pub(crate) const PATIENCE: Patience = Patience::secs(60).every_ms(10);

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
    let call = order_call(key, 1, "ann");
    let answer = Client::new(vec![server.address()]).send(&call).await.expect("a response");
    assert_eq!(answer.status, 201, "{answer:?}");
    answer
}

/// Returns the orders of `ann`, the newest last.
pub(crate) async fn orders(server: &Server) -> Vec<Order> {
    orders_of("ann", &mut Client::new(vec![server.address()]), PATIENCE).await.expect("a list")
}

/// Waits until the status of the node meets a condition.
pub(crate) async fn wait_until(server: &Server, what: &str, condition: impl Fn(&Status) -> bool) {
    WAIT.until_async(what, async || server.status().await.as_ref().is_some_and(&condition)).await;
}
