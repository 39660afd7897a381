//! Reading one aggregate, and the consistency of reads in a cluster.

use catga::aggregates::Aggregate;
use catga::read_models::ReadLevel;

use super::*;

release!(Unindexed {});

/// Checks the reads of `A` on a node without orders. `order_of` unwraps a state.
async fn check_reads<A: Aggregate>(node: &Node, order_of: fn(A) -> Order) {
    let orders = node.states::<A>();
    let cents = async |id: u32| orders.get(&id).await.map(|it| it.map(|it| order_of(it).cents));
    // Each state is read before the indexes have gathered its event, and after that.
    let check = async |id: u32, expected: Option<i64>| {
        assert_eq!(cents(id).await, Ok(expected));
        node.host().sleep(Duration::from_secs(1)).await;
        assert_eq!(cents(id).await, Ok(expected));
    };

    check(1, None).await;
    place(node, 1, "ann", 5).await;
    check(1, Some(5)).await;
    edit(node, 1, Change::Cents(6)).await;
    check(1, Some(6)).await;
    node.send(Carry(1)).await.expect("begun again");
    check(1, Some(6)).await;
    edit(node, 1, Change::Cents(7)).await;
    wait_until_forgotten(node, &[1]).await;
    check(1, Some(7)).await;

    let two_parts = orders.get(&(1_u32, 2_u32)).await.map(drop).expect_err("a key has one part");
    assert_eq!(two_parts.code(), FaultCode::Internal);
    assert!(two_parts.message().contains("pass the key as (id: "), "{two_parts}");

    node.send(Archive(1)).await.expect("archived");
    check(1, None).await;
}

#[test]
fn an_aggregate_with_indexes_is_read_through_its_whole_life() {
    run(1, async |host| check_reads::<Order>(&start(&host, shop()).await, |order| order).await);
}

#[test]
fn an_aggregate_without_indexes_is_read_through_its_whole_life() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands().aggregate::<Unindexed>()).await;
        check_reads::<Unindexed>(&node, |state| state.0).await;
    });
}

#[test]
fn an_undeclared_aggregate_is_read_and_its_list_says_how_to_declare_it() {
    run(1, async |host| {
        let node = start_in_memory(&host, commands()).await;
        place_four(&node).await;
        let orders = node.states::<Order>();
        assert_eq!(orders.get(&2).await.expect("read").expect("it exists").customer, "bob");
        let refusal = orders.by(Order::CUSTOMER).count().await.expect_err("it has no indexes");
        assert!(refusal.message().contains("`.aggregate::<…>()`"), "{refusal}");
    });
}

#[test]
fn each_node_shows_the_commands_that_it_has_answered() {
    for is_raft in [true, false] {
        run(1, async |test| {
            let cluster = if is_raft {
                TestCluster::on_raft(&test, 1, 3)
            } else {
                TestCluster::on_server(&test, 1, 3)
            };
            let nodes = cluster.start_all(|_| shop()).await;
            for (id, node) in (1..).zip(&nodes) {
                place(node, id, "ann", 0).await;
                let order = node.ask(GetOrder(Of::Caller, id)).level(ReadLevel::Local).await;
                assert_eq!(order.expect("answered").map(|order| order.id), Some(id));
                assert_eq!(
                    node.ask(ListOrders(Of::Caller)).level(ReadLevel::Local).await,
                    Ok((1..=id).collect())
                );
            }
        });
    }
}

#[test]
fn a_read_on_a_lagging_node_waits_for_the_newest_order() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let [leader, lagging, _third] = cluster.start_all(|_| shop()).await;
        cluster.log().set_lagging(1, true);
        place(&leader, 1, "ann", 5).await;
        let local = ReadLevel::Local;
        assert_eq!(lagging.ask(GetOrder(Of::Caller, 1)).level(local).await, Ok(None));
        assert_eq!(lagging.ask(ListOrders(Of::Caller)).level(local).await, Ok(vec![]));

        let get = async { lagging.ask(GetOrder(Of::Caller, 1)).await };
        let list = async { lagging.ask(ListOrders(Of::Caller)).await };
        let catch_up = async {
            host.sleep(Duration::from_millis(100)).await;
            cluster.heal();
        };
        let (order, list, ()) = tokio::join!(get, list, catch_up);
        assert_eq!(order.expect("answered").map(|order| order.cents), Some(5));
        assert_eq!(list, Ok(vec![1]));
    });
}

#[test]
fn outside_a_query_the_states_of_a_lagging_node_have_the_newest_change() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let [leader, lagging, _third] = cluster.start_all(|_| shop()).await;
        let orders = lagging.states::<Order>();
        place(&leader, 1, "ann", 5).await;
        // The indexes store the state that is about to become stale.
        host.sleep(Duration::from_secs(1)).await;
        cluster.log().set_lagging(1, true);
        edit(&leader, 1, Change::Cents(6)).await;
        let stale = lagging.ask(GetOrder(Of::Caller, 1)).level(ReadLevel::Local).await;
        assert_eq!(stale.expect("answered").map(|order| order.cents), Some(5));
        assert_eq!(orders.get(&1).await.expect("it is read").map(|order| order.cents), Some(6));
        edit(&leader, 1, Change::Cents(7)).await;
        assert_eq!(orders.by(Order::CENTS).is(7).count().await, Ok(1));

        cluster.log().isolate(1);
        edit(&leader, 1, Change::Cents(8)).await;
        let refusal = orders.get(&1).await.expect_err("no leader confirms its position");
        assert!(refusal.is_retryable(), "{refusal}");
    });
}
