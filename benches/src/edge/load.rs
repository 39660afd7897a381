use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use harness::connection::Connection;
use harness::{Figures, Recorder, SharedLatency};

/// Repeats the request for `time` on each connection.
pub(crate) async fn run(
    address: SocketAddr,
    request: &[u8],
    connections: usize,
    time: Duration,
) -> Result<Figures> {
    // Before the time runs: a connection that overflows the server's backlog takes a second.
    let mut open = Vec::new();
    for _ in 0..connections {
        open.push(Connection::open(address).await?);
    }
    let latency = SharedLatency::new();
    let start = Instant::now();
    let client =
        |open| tokio::spawn(client(open, request.to_vec(), start + time, latency.recorder()));
    let clients: Vec<_> = open.into_iter().map(client).collect();
    for client in clients {
        client.await??;
    }
    let took = start.elapsed().as_secs_f64();
    let latency = latency.take();
    Ok(Figures::of(latency.len(), took, &latency))
}

async fn client(
    mut connection: Connection,
    request: Vec<u8>,
    until: Instant,
    mut latency: Recorder,
) -> Result<()> {
    let mut start = Instant::now();
    while start < until {
        connection.call(&request).await?;
        let end = Instant::now();
        latency.record(end - start);
        start = end;
    }
    Ok(())
}
