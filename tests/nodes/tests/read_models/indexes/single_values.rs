//! Streams with a single indexed value, whose states are stored in their entries.

use std::cell::Cell;

use super::*;

thread_local! {
    /// How often a file of indexes was read. A simulated machine runs on the thread of its test.
    static READS: Cell<u32> = const { Cell::new(0) };
}

release!(OneValue {
    #[index]
    fn open_customer(&self) -> Option<&str> {
        self.0.open_customer()
    }

    #[index]
    fn tags(&self) -> &[String] {
        &self.0.tags
    }
});

fn program() -> Builder {
    commands().aggregate::<OneValue>()
}

#[test]
fn a_page_reads_a_few_blocks_and_not_one_for_each_state() {
    run_one_build(async |host| {
        let node = start(&host, program()).await;
        for id in 1000..1400 {
            place(&node, id, &format!("customer-{}", id % 20), id.into()).await;
        }
        save_indexes(&host, &node).await;

        host.disk().fail(disk::Fault::of(disk::Call::Read).every().on(|path| {
            READS.set(READS.get() + u32::from(path.starts_with(INDEX_FILES)));
            false
        }));
        let list = node.states::<OneValue>().by(OneValue::OPEN_CUSTOMER).is("customer-7");
        assert_eq!(listed!(list), (1007..1400).step_by(20).collect::<Vec<_>>());
        assert!((1..=4).contains(&READS.get()), "{} reads", READS.get());
    });
}

/// Checks that each way to read order 1 gives `expected`.
async fn check(node: &Node, tenant: Option<&str>, expected: &Order) {
    let states = node.states::<OneValue>();
    let of_ann = (expected.status == Status::Open).then_some(expected);
    for states in
        tenant.map(|tenant| states.of_tenant(tenant)).into_iter().chain([states.all_tenants()])
    {
        let read = states.get(&1).await.expect("read").expect("it exists");
        assert_eq!(read.0, *expected);
        for (list, expected) in [
            (states.all(), Some(expected)),
            (states.by(OneValue::OPEN_CUSTOMER).is("ann"), of_ann),
            (states.all().filter(OneValue::OPEN_CUSTOMER, "ann"), of_ann),
            (states.all().filter(OneValue::OPEN_CUSTOMER, "a".."b"), of_ann),
            (states.by(OneValue::TAGS).is("red"), expected.tags.first().map(|_| expected)),
        ] {
            let listed = list.take(9).await.expect("a list");
            assert!(
                listed.iter().map(|state| &state.0).eq(expected),
                "{listed:?} for {expected:?}"
            );
            assert_eq!(list.count().await, Ok(listed.len() as u64));
        }
    }
}

macro_rules! send_as {
    ($node:expr, $tenant:expr, $command:expr) => {
        match $tenant {
            Some(tenant) => $node.send($command).tenant(tenant).await.expect("recorded"),
            None => $node.send($command).await.expect("recorded"),
        }
    };
}

#[test]
fn a_state_stays_current_while_it_gains_and_loses_values_and_size() {
    for tenant in [None, Some("north")] {
        run(1, async |host| {
            let builder = if tenant.is_some() { program().separate_tenants() } else { program() };
            let node = start(&host, builder).await;
            let place = placing(1, "ann", 0);
            let mut expected = Order::placed(&place.0);
            send_as!(node, tenant, place);
            check(&node, tenant, &expected).await;

            for change in [
                Change::Cents(1),
                Change::Tags(vec!["red".to_owned()]),
                Change::Cents(2),
                Change::Status(Status::Shipped),
                Change::Padding(2000),
                Change::Cents(3),
                Change::Padding(1),
                Change::Tags(Vec::new()),
                Change::Status(Status::Open),
            ] {
                expected.changed(&Changed { id: 1, change: change.clone() });
                send_as!(node, tenant, Edit(1, vec![change]));
                check(&node, tenant, &expected).await;
            }
            send_as!(node, tenant, Carry(1));
            check(&node, tenant, &expected).await;
        });
    }
}

#[test]
fn a_state_moves_with_its_stream_to_a_tenant() {
    run(1, async |host| {
        place(&start(&host, program()).await, 1, "ann", 5).await;
        let node = start(&host, program().separate_tenants()).await;
        assert_eq!(listed!(node.states::<OneValue>().all_tenants().all()), [1]);
        node.tenants().assign::<OneValue>(&1, "north").await.expect("assigned");
        check(&node, Some("north"), &Order::placed(&placing(1, "ann", 5).0)).await;
    });
}
