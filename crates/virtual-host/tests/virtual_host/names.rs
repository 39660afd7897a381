//! Name resolution in simulated networks.

use std::io::ErrorKind;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::network::NameService;

use crate::machines::*;

#[tokio::test(start_paused = true)]
async fn a_name_service_can_be_slow_failing_or_partly_wrong() {
    let it = TwoMachines::new(1);
    let _listener = it.two.listen("0.0.0.0:1".parse().unwrap()).await.expect("a port");
    let look_up = async || {
        let began = it.one.now();
        let found = it.one.resolve("node2:1").await;
        (found.map_err(|error| error.kind()), it.one.now() - began)
    };
    let right = || Ok(vec!["10.0.0.2:1".to_owned()]);
    assert_eq!(look_up().await, (right(), Duration::ZERO));
    it.network.set_name_service(NameService::Slow(SECOND * 5));
    assert_eq!(look_up().await, (right(), SECOND * 5));
    // Connecting to a name resolves it.
    let began = it.one.now();
    it.one.connect("node2:1").await.expect("it listens");
    assert!(it.one.now() - began >= SECOND * 5);
    it.network.set_name_service(NameService::Failing(SECOND));
    assert_eq!(look_up().await, (Err(ErrorKind::NotFound), SECOND));
    it.network.set_name_service(NameService::DeadAddressFirst);
    let (found, _) = look_up().await;
    let found = found.expect("it is found");
    assert_eq!(found[1..], right().expect("one"));
    let nowhere = timeout(&*it.one, SECOND, it.one.connect(&found[0])).await;
    assert!(nowhere.is_err(), "the address drops all packets");
    assert_eq!(it.network.counts().failed_lookups, 1);
}

#[tokio::test(start_paused = true)]
async fn a_moved_machine_keeps_its_name_and_another_may_get_its_address() {
    let it = TwoMachines::new(1);
    let port = "0.0.0.0:1".parse().unwrap();
    let move_machine = async |host: &VirtualHost| {
        host.power_cut().await;
        it.network.move_machine(host.name().expect("it has a name"));
    };
    move_machine(&it.two).await;
    let _listener = it.two.listen(port).await.expect("a port");
    it.one.connect("node2:1").await.expect("it is found");
    let former = timeout(&*it.one, SECOND, it.one.connect("10.0.0.2:1")).await;
    assert!(former.is_err(), "no machine has the address");
    it.network.set_name_service(NameService::Stale);
    assert_eq!(it.one.resolve("node2:1").await.expect("found"), ["10.0.0.2:1"]);
    move_machine(&it.one).await;
    let _listener = it.one.listen(port).await.expect("a port");
    it.two.connect("10.0.0.2:1").await.expect("it is node1 now");
    assert_eq!(it.network.counts().moves, 2);
}
