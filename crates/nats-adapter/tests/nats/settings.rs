//! The settings of streams and servers.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use catga_journal::Survives;
use catga_nats_adapter::NatsOptions;
use catga_servers::{Nats, NatsCluster, Port};
use catga_tape::{StoreError, WriteError};
use futures_util::StreamExt;
use serde_json::json;

use crate::fixture::{STREAM, operate, record, store, tape, unusable};

const ALWAYS: &str = "jetstream { sync_interval: always }";

async fn properties(options: NatsOptions) -> (Survives, usize) {
    let properties = tape(options).await.properties();
    assert_eq!(properties.guarantees.log, "jetstream");
    (properties.guarantees.survives, properties.writes_in_flight_max)
}

#[tokio::test]
async fn the_guarantees_of_one_server_follow_its_settings() {
    let (lazy, syncing) = (Nats::start("").expect("NATS"), Nats::start(ALWAYS).expect("NATS"));
    let monitored = |server: &Nats| NatsOptions::new(server.url()).monitor(server.monitor_url());
    assert_eq!(properties(monitored(&lazy)).await, (Survives::ProcessEnd, 4));
    assert_eq!(properties(monitored(&syncing)).await, (Survives::PowerLoss, 1));
    assert_eq!(properties(syncing.url().into()).await.0, Survives::ProcessEnd, "it is unknown");

    let other = Nats::start(&format!("server_name: other\n{ALWAYS}")).expect("NATS");
    let mistaken = NatsOptions::new(lazy.url()).monitor(other.monitor_url());
    assert_eq!(properties(mistaken).await.0, Survives::ProcessEnd, "the port is another server's");
}

#[tokio::test]
async fn the_guarantees_of_a_cluster_need_the_settings_of_all_servers() {
    let mut cluster = NatsCluster::start(ALWAYS).expect("NATS");
    let options = NatsOptions::new(cluster.urls());
    let all = options.clone().monitor(cluster.monitor_urls());
    assert_eq!(properties(all.clone()).await, (Survives::Failover, 1));
    let one = options.clone().monitor(cluster.servers[0].monitor_url());
    assert_eq!(properties(one).await, (Survives::Minority, 4));
    let single = store(all.clone().replicas(1)).await.create(2).await.expect("it is created");
    assert_eq!(single.properties().guarantees.survives, Survives::PowerLoss);

    let closed = Port::reserve().expect("a port");
    let [first, second] = [0, 1].map(|server| cluster.servers[server].monitor_url());
    let mistyped =
        options.monitor(format!("{first},{second},http://127.0.0.1:{}", closed.number()));
    assert_eq!(properties(mistyped).await.0, Survives::Minority, "the third server runs");

    let leader = cluster.stream_leader(STREAM).expect("a leader");
    let store = store(all).await;
    cluster.servers[(leader + 1) % 3].kill().expect("killed");
    let tape = loop {
        match store.open(1).await {
            Err(StoreError::Unavailable(_)) => {}
            opened => break opened.expect("it is opened"),
        }
    };
    assert_eq!(tape.properties().guarantees.survives, Survives::Failover);
}

#[tokio::test]
async fn one_server_has_one_replica() {
    let server = Nats::start("").expect("NATS");
    let options = NatsOptions::new(server.url());
    let error = unusable(store(options.clone().replicas(3)).await.create(1).await);
    assert_eq!(error, "this NATS is one server: set Nats__Replicas=1, or add servers");
    assert!(unusable(options.replicas(0).connect().await).contains("Nats__Replicas"));
}

#[tokio::test]
async fn a_stream_that_may_drop_records_is_refused_and_not_changed() {
    let server = Nats::start("").expect("NATS");
    let (url, store) = (server.url(), store(server.url()).await);
    let week = 7 * 86_400 * 1_000_000_000_u64;
    for (setting, value, cause) in [
        ("max_age", json!(week), "drops messages after 7 days"),
        ("max_bytes", json!(1 << 20), "set its max_bytes to -1"),
        ("max_msgs", json!(1000), "set its max_msgs to -1"),
        ("max_msgs_per_subject", json!(1), "set its max_msgs_per_subject to -1"),
        ("retention", json!("interest"), "set its retention to limits"),
        ("storage", json!("memory"), "is in memory"),
        ("allow_rollup_hdrs", json!(true), "allow_rollup_hdrs"),
        ("no_ack", json!(true), "no_ack"),
        ("subjects", json!(["other"]), "set Catga__App to another name"),
    ] {
        let mut settings =
            json!({ "name": STREAM, "subjects": ["catga.orders.tape.0000000000000001"] });
        settings[setting] = value.clone();
        operate(&url, &format!("STREAM.CREATE.{STREAM}"), settings).await;
        for error in [unusable(store.open(1).await), unusable(store.create(1).await)] {
            assert!(error.contains(STREAM) && error.contains(cause), "{error}");
        }
        let info = operate(&url, &format!("STREAM.INFO.{STREAM}"), json!({})).await;
        assert_eq!(info["config"][setting], value);
        operate(&url, &format!("STREAM.DELETE.{STREAM}"), json!({})).await;
    }
    let foreign = json!({ "name": "CATGA_orders", "subjects": ["other"] });
    operate(&url, "STREAM.CREATE.CATGA_orders", foreign).await;
    assert!(unusable(store.pointer().await).contains("set Catga__App to another name"));
}

#[tokio::test]
async fn a_full_server_refuses_records_and_keeps_the_old_ones() {
    let server =
        Nats::start("max_payload: 64KB\njetstream { max_file_store: 256KB }").expect("NATS");
    let tape = tape(server.url()).await;
    let largest = vec![7; tape.properties().record_bytes_max];
    assert!((60_000..65_536).contains(&largest.len()), "the limit is that of the server");
    let mut place = 1;
    let refused = loop {
        match tape.write(place, vec![largest.clone().into()]).await {
            Ok(()) if place < 10 => place += 1,
            refused => break refused,
        }
    };
    assert!(matches!(refused, Err(WriteError::Rejected(StoreError::Full(_)))), "{refused:?}");
    assert_eq!(tape.ends().await.map(|ends| (ends.first, ends.last)), Ok((1, place - 1)));
    tape.cut(place).await.expect("it is cut");
    assert_eq!(tape.write(place, vec![record(place)]).await, Ok(()));
}

#[test]
fn a_caller_needs_no_runtime() {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let server = Nats::start("").expect("NATS");
    let mut calls = pin!(async {
        let options = NatsOptions::new(server.url()).monitor(server.monitor_url());
        let tape = store(options).await.create(1).await.expect("it is created");
        assert_eq!(tape.write(1, vec![record(1)]).await, Ok(()));
        let mut records = tape.read(0);
        drop(tape);
        assert_eq!(records.next().await, Some(Ok((1, record(1)))));
    });
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    while calls.as_mut().poll(&mut Context::from_waker(&waker)) == Poll::Pending {
        thread::park();
    }
}

#[tokio::test]
async fn an_account_that_requires_a_limit_gets_streams_that_keep_old_records() {
    let account = "accounts { A { jetstream { max_bytes_required: true }, users: [{ user: app, password: secret }] } }";
    let server = Nats::start(account).expect("NATS");
    let options = NatsOptions::new(server.url()).user("app", "secret");
    assert!(unusable(store(options.clone()).await.create(1).await).contains("set Nats__MaxBytes"));
    assert!(unusable(options.clone().max_bytes(10).connect().await).contains("Nats__MaxBytes"));

    let variables = [("Nats__MaxBytes", "1048576")].into_iter().collect();
    let settings = catga_config::SETTINGS.nats.read(&variables);
    let store = store(options.apply(&settings).expect("valid")).await;
    assert_eq!(store.swap_pointer(0, record(1)).await, Ok(true));
    let tape = store.create(1).await.expect("it is created");
    assert_eq!(tape.write(1, vec![vec![7; 600_000].into()]).await, Ok(()));
    let refused = tape.write(2, vec![vec![7; 600_000].into()]).await;
    assert!(matches!(refused, Err(WriteError::Rejected(StoreError::Full(_)))), "{refused:?}");
    assert_eq!(tape.ends().await.map(|ends| (ends.first, ends.last)), Ok((1, 1)));
}
