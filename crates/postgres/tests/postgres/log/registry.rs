use std::time::Duration;

use catga_core::NodeName;
use catga_postgres::{Postgres, Registry};
use catga_tape::{Address, InstanceId, StoreError};

use crate::table::{admin, execute, server};

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn the_registry_has_one_secret_and_a_bounded_number_of_processes() {
    let server = server(&[]);
    let open = || Postgres::new(server.url()).registry("orders").expect("valid");
    let (registry, other) = (open(), open());
    let (one, two) = tokio::join!(registry.prepare("one".into()), other.prepare("two".into()));
    assert!(one.is_ok() && one == two, "{one:?} {two:?}");
    assert_eq!(open().prepare("three".into()).await, one);

    let address =
        |instance| Address { name: NodeName::new("it's"), life: InstanceId(u64::MAX - instance) };
    for _ in 0..2 {
        registry.register(&address(0), "a:1", HOUR).await.expect("registered");
    }
    let listed = other.list().await.expect("listed");
    let listed = Vec::from_iter(listed.iter().map(|it| (&it.address, &*it.endpoint, it.renewals)));
    assert_eq!(listed, [(&address(0), "a:1", 1)]);

    for instance in 1..Registry::PROCESSES_MAX as u64 {
        registry.register(&address(instance), "b:1", HOUR).await.expect("registered");
    }
    let one_more = registry.register(&address(999), "c:1", HOUR).await;
    assert!(matches!(one_more, Err(StoreError::Full(_))), "{one_more:?}");
    registry.register(&address(0), "a:1", HOUR).await.expect("a renewal needs no room");
    registry.remove(&address(0)).await.expect("removed");
    registry.register(&address(999), "c:1", HOUR).await.expect("there is room again");

    execute(&server, "update catga_orders.processes set expires_at = now()").await;
    assert_eq!(other.list().await, Ok(Vec::new()));
    registry.register(&address(1), "b:1", HOUR).await.expect("registered again");
    let rows = admin(&server).await.query("select from catga_orders.processes", &[]).await;
    assert_eq!(rows.expect("read").len(), 1, "the others were deleted");
    assert_eq!(registry.local_ip(false).await, Some([127, 0, 0, 1].into()));
}
