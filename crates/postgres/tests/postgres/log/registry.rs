use std::time::Duration;

use catga_postgres::{Postgres, Registry};
use catga_servers::{Postgres as Server, PostgresPair};
use catga_tape::{Address, InstanceId, StoreError};
use catga_vocabulary::NodeName;

use crate::table::{admin, execute, server};

const HOUR: Duration = Duration::from_secs(3600);

fn process(name: &str) -> Address {
    Address { name: NodeName::new(name), life: InstanceId(1) }
}

async fn prepared(url: &str) -> Registry {
    let registry = Postgres::new(url).registry("orders").expect("valid");
    registry.prepare("secret".into()).await.expect("prepared");
    registry
}

async fn names(registry: &Registry) -> Vec<String> {
    let listed = registry.list().await.expect("listed");
    listed.iter().map(|registration| registration.address.name.to_string()).collect()
}

/// Replaces the table by one with the same rows, as the restore of a dump does.
async fn restore_table(server: &Server) {
    let restore = "set search_path = catga_orders;
        create table restored (like processes including all); insert into restored table processes;
        drop table processes; alter table restored rename to processes";
    execute(server, restore).await;
}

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

#[tokio::test]
async fn a_restored_table_lists_a_process_only_after_its_next_renewal() {
    let server = server(&[]);
    let registry = prepared(&server.url()).await;
    registry.register(&process("api"), "a:1", HOUR).await.expect("registered");
    assert_eq!(registry.has_unproven().await, Ok(false));
    restore_table(&server).await;
    assert_eq!(names(&registry).await, [""; 0]);
    assert_eq!(registry.has_unproven().await, Ok(true));

    registry.register(&process("api"), "a:1", HOUR).await.expect("renewed");
    assert_eq!(registry.list().await.expect("listed")[0].renewals, 1);
}

#[tokio::test]
async fn a_physical_copy_lists_only_the_processes_that_have_moved_to_it() {
    let mut pair = PostgresPair::start(&[]).expect("two servers");
    let original = prepared(&pair.primary.url()).await;
    for name in ["moves", "stays"] {
        original.register(&process(name), "a:1", HOUR).await.expect("registered");
    }
    // Waits for the standby, which a registration does not.
    original.prepare("secret".into()).await.expect("prepared");
    pair.fail_over(Duration::ZERO).expect("promoted");

    let copy = prepared(&pair.primary.url()).await;
    assert_eq!(copy.has_unproven().await, Ok(true));
    copy.register(&process("moves"), "a:1", HOUR).await.expect("renewed");
    assert_eq!(names(&copy).await, ["moves"]);
}
