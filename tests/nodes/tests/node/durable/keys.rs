//! Limits and retention times of idempotency keys on disk.

use super::*;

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
