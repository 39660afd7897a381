//! Three nodes on simulated machines, with many clients that send keyed orders to the leader over HTTP.

use std::error::Error;
use std::future::pending;
use std::time::Duration;

use catga::http::{AdminToken, Routes, Server, post};
use catga::prelude::*;
use catga::{Cluster, DataDir};
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_testkit::disk::SimDisk;
use catga_testkit::network::SimNetwork;
use futures_util::future::try_join_all;
use tokio::time::sleep;

use crate::client;
use crate::shop::{PlaceOrder, Shop};

const NAMES: [&str; 3] = ["node1", "node2", "node3"];

/// It divides the repetitions.
const CLIENTS: u32 = 50;

/// Small, so that the counts include the checkpoints of the orders.
const CHECKPOINT_BYTES: usize = 100 << 10;

const SYNC_TIME: Duration = Duration::from_millis(1);

/// Enough for the servers to listen, and for the cluster to activate its engine version.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// Places `repetitions` orders, and shuts the nodes down.
pub(crate) async fn place_orders(
    test: &VirtualHost,
    repetitions: u32,
) -> Result<(), Box<dyn Error>> {
    let network = SimNetwork::new(1, test.trace());
    let start = |(name, seed)| {
        let disk = SimDisk::new(seed);
        disk.set_sync_time(SYNC_TIME..=SYNC_TIME);
        let data = DataDir::new("/data").checkpoint_bytes(CHECKPOINT_BYTES);
        let cluster = Cluster::new("budget", NAMES.map(|it| format!("http://{it}:5001")));
        Catga::builder()
            .host(VirtualHost::in_network(seed, disk, &network, name))
            .service(|wiring| Shop::new(wiring.projection()))
            .cluster(cluster.name(name).data_dir(data).trust_network())
            .start()
    };
    let nodes = try_join_all(NAMES.into_iter().zip(1..).map(start)).await?;
    let servers: Vec<_> = nodes.iter().map(|node| tokio::spawn(server(node).run())).collect();
    sleep(SETTLE_TIME).await;
    if let Some(stopped) = servers.into_iter().find(|server| server.is_finished()) {
        return Err(format!("a server has stopped: {:?}", stopped.await?).into());
    }
    let leader = nodes.iter().find(|node| node.cluster().status().is_leader).ok_or("no leader")?;
    let machine = VirtualHost::in_network(0, SimDisk::new(0), &network, "clients");
    let (before, each) = (leader.position().offset.0, repetitions / CLIENTS);
    let place = async |number| {
        let connection = machine.connect(&format!("{}:5001", leader.name())).await?;
        client::place_orders(connection, number * each..(number + 1) * each).await
    };
    try_join_all((0..CLIENTS).map(place)).await?;
    // A repeated key gets the same status, and costs much less.
    let recorded = leader.position().offset.0 - before;
    if recorded < repetitions.into() {
        return Err(format!("{repetitions} orders have made only {recorded} effects").into());
    }
    for node in &nodes {
        node.shutdown().await;
    }
    Ok(())
}

/// With the operator routes, as `catga::serve` has them.
fn server(node: &Node) -> Server {
    let place = post::<PlaceOrder>().created(|order| format!("/orders/{}", order.id));
    let token = AdminToken::new("the-token-of-the-budget").expect("it is long enough");
    Server::new(node.clone(), Routes::new("Shop").public().route("/orders", place))
        .admin(token)
        .drain_on(pending())
}
