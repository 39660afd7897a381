//! Clients that share orders and record all requests.

mod client;
mod shared_orders;

use std::net::SocketAddr;
use std::sync::Arc;

use catga_check::Recorder;
use catga_crash_test::harness::{Load, Worker};
use fastrand::Rng;

use self::client::Client;
use self::shared_orders::SharedOrders;

/// Starts `count` clients. The error of one is a failure of the harness.
pub(crate) fn start(
    nodes: &[SocketAddr],
    count: usize,
    recorder: &Arc<Recorder>,
    rng: &mut Rng,
) -> Load<()> {
    let orders = Arc::new(SharedOrders::default());
    Load::start(nodes, count, |Worker { number, gate, .. }| {
        Client::new(number, nodes, Arc::clone(&orders), Arc::clone(recorder), rng.fork()).work(gate)
    })
}
