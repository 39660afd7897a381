//! A node refuses servers that may lose its commits, until they are set up as the refusal says.

use catga::prelude::*;
use catga::status::Survives;
use catga::{Nats, Redis, Servers};
use catga_tests::shop::{Runs, add, worker};

/// Starts a node with the default of a deployment, or with what it `accepts`.
async fn start(servers: impl Into<Servers>, accepts: Option<Survives>) -> Result<(), String> {
    let builder = worker("api", &Runs::default()).servers(servers.into().app("shop"));
    let builder = builder.durability_min(accepts.unwrap_or(Survives::PowerLoss));
    let node = Box::pin(builder.start()).await.map_err(|error| error.to_string())?;
    node.send(add("ann")).await.expect("it commits");
    node.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn jetstream_with_its_defaults_is_refused() {
    let lazy = catga_servers::Nats::start("").expect("NATS");
    let refusal = start(Nats::new(lazy.url()), None).await.expect_err("it is refused");
    assert!(refusal.contains("sync_interval: always"), "{refusal}");
    assert!(refusal.contains("DURABILITY_MIN=process-end"), "{refusal}");
    assert_eq!(start(Nats::new(lazy.url()), Some(Survives::ProcessEnd)).await, Ok(()));

    let syncing = catga_servers::Nats::start("jetstream { sync_interval: always }").expect("NATS");
    let monitored = Nats::new(syncing.url()).monitor(syncing.monitor_url());
    assert_eq!(start(monitored, None).await, Ok(()));
}

#[tokio::test]
async fn redis_with_its_defaults_is_refused() {
    let nats = catga_servers::Nats::start("").expect("NATS");
    let on = |redis: &catga_servers::Redis| Nats::new(nats.url()).journal(Redis::new(redis.url()));
    let syncing =
        catga_servers::Redis::start(&["appendonly yes", "appendfsync always"]).expect("Redis");
    assert_eq!(start(on(&syncing), None).await, Ok(()));

    let lazy = catga_servers::Redis::start(&["appendonly no"]).expect("Redis");
    let refusal = start(on(&lazy), None).await.expect_err("it is refused");
    assert!(refusal.contains("`appendonly yes` and `appendfsync always`"), "{refusal}");
    assert_eq!(start(on(&lazy), Some(Survives::Nothing)).await, Ok(()));
}
