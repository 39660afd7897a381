//! Limits and retention times of idempotency keys on disk.

use super::*;

/// The limit applies to new commands only, and to the keys of engine versions that hold them in memory.
#[test]
fn lower_key_limit_keeps_existing_keys() {
    catga_testkit::run(3, async |host| {
        let start = async |keys| {
            let mut limits = Limits::default();
            limits.keys = keys;
            let builder = Catga::builder().name("node1").host(host.clone()).limits(limits);
            let builder = builder.service(|n| Orders { book: n.projection() });
            builder
                .data_dir(DataDir::new(DATA).engine_version_max(4))
                .start()
                .await
                .expect("it starts")
        };
        let send =
            async |node: &Node, key| node.send(CreateOrder::for_customer("ann")).key(key).await;
        let node = start(10).await;
        let mut orders = Vec::new();
        for key in ["a", "b", "c"] {
            orders.push(send(&node, key).await.expect("there is room"));
        }
        host.power_cut().await;
        let node = start(1).await;
        assert_all(&node, &orders).await;
        assert_eq!(send(&node, "c").await.as_ref(), Ok(&orders[2]));
        let refused = send(&node, "d").await;
        assert!(refused.is_err_and(|failure| {
            let Failure::Fault(fault) = failure else { return false };
            fault.code() == FaultCode::KeysExhausted && fault.message().contains("limits.keys")
        }));
    });
}

#[test]
fn keys_expire_on_an_idle_node() {
    catga_testkit::run(4, async |host| {
        let mut limits = Limits::default();
        limits.keys = 1;
        let builder = Catga::builder().name("node1").host(host.clone()).limits(limits);
        let builder = builder.service(|n| Orders { book: n.projection() });
        let node = builder.start().await.expect("it starts");
        let minute = Duration::from_secs(60);
        let send = |key| node.send(CreateOrder::for_customer("ann")).key(key).remembered(minute);
        send("a").await.expect("there is room");
        host.advance(Duration::from_secs(59)).await;
        let refused = send("b").await.expect_err("a key is remembered for a minute");
        let again_in = refused.fault().and_then(Fault::retry_after).expect("that is known");
        assert!(again_in <= Duration::from_secs(1), "{again_in:?}");
        host.advance(again_in).await;
        send("b").await.expect("the minute is over");
        assert!(send("c").await.is_err());
    });
}

#[test]
fn keys_on_disk_have_no_limit_and_each_has_its_time() {
    catga_testkit::run(4, async |host| {
        let mut limits = Limits::default();
        limits.keys = 1;
        let builder = Catga::builder().name("node1").host(host.clone()).limits(limits);
        let builder = builder.service(|n| Orders { book: n.projection() });
        let node = builder.data_dir(small()).start().await.expect("it starts");
        let send = |key: u64| node.send(CreateOrder::for_customer("ann")).key(key.to_string());
        let mut orders = Vec::new();
        for key in 1..=40 {
            orders.push(send(key).remembered(Duration::from_secs(key)).await.expect("an order"));
        }
        host.advance(Duration::from_secs(20)).await;
        // Journal time passes with the next entry.
        place(&node, 1).await;
        assert_ne!(send(10).await.expect("a new order"), orders[9]);
        assert_eq!(send(30).await.as_ref(), Ok(&orders[29]));
        for time in [Duration::ZERO, Duration::from_hours(31 * 24)] {
            let refused = send(50).remembered(time).await.expect_err("it is out of range");
            assert!(refused.to_string().contains("from 1 ms to 30 days"), "{refused}");
        }
    });
}

#[test]
fn a_time_for_a_key_is_refused_until_the_engine_version_has_it() {
    catga_testkit::run(4, async |host| {
        let dir = DataDir::new(DATA).engine_version_max(4);
        let node = start_as(&host, "node1", dir).await.expect("it starts");
        let send = node.send(CreateOrder::for_customer("ann")).key("k");
        let refused = send.remembered(Duration::from_secs(9)).await.expect_err("not yet");
        let fault = refused.fault().map(|fault| (fault.code(), fault.outcome()));
        assert_eq!(fault, Some((FaultCode::UpgradePending, Outcome::NotExecuted)));
    });
}
