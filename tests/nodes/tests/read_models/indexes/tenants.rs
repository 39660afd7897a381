//! Reads and lists under `separate_tenants`.

use super::*;

/// Restarts a node that has order 3 with tenants. North places the orders 1, 4 and 5, and South order 2.
async fn start_with_tenants(host: &Arc<VirtualHost>, builder: Builder) -> Node {
    let node = start(host, builder.separate_tenants()).await;
    for (id, tenant) in [(1, "north"), (2, "south"), (4, "north"), (5, "north")] {
        node.send(placing(id, "ann", id.into())).tenant(tenant).await.expect("placed");
    }
    node
}

async fn place_before_tenants(host: &Arc<VirtualHost>) -> Node {
    let node = start(host, shop()).await;
    place(&node, 3, "ann", 3).await;
    node
}

async fn assign_to_south(node: &Node) {
    node.tenants().assign::<Order>(&3, "south").await.expect("assigned");
}

async fn list_of(node: &Node, tenant: &str) -> Vec<u32> {
    node.ask(ListOrders(Of::Caller)).tenant(tenant).await.expect("a list")
}

async fn check_separation(node: &Node) {
    assert_eq!(list_of(node, "north").await, [1, 4, 5]);
    assert_eq!(list_of(node, "south").await, [2, 3]);
    assert_eq!(list_of(node, "nort").await, NO_IDS);
    assert_eq!(fault(node.ask(ListOrders(Of::Caller)).await).code(), FaultCode::Denied);
    assert_eq!(node.ask(ListOrders(Of::AllTenants)).tenant("south").await, Ok(vec![1, 2, 3, 4, 5]));

    let get = async |of, id| node.ask(GetOrder(of, id)).tenant("south").await;
    assert_eq!(fault(get(Of::Caller, 1).await).code(), FaultCode::Denied);
    for (of, id) in [(Of::Caller, 2), (Of::Caller, 3), (Of::AllTenants, 1)] {
        assert_eq!(get(of, id).await.expect("allowed").map(|order| order.id), Some(id));
    }
}

#[test]
fn a_tenant_lists_its_own_orders_once_each_order_has_a_tenant() {
    run(1, async |host| {
        place_before_tenants(&host).await;
        let node = start_with_tenants(&host, shop()).await;
        let before_the_indexes = node.ask(GetOrder(Of::Caller, 5)).tenant("south").await;
        assert_eq!(fault(before_the_indexes).code(), FaultCode::Denied);
        let incomplete = node.ask(ListOrders(Of::Caller)).tenant("north").await;
        assert_eq!(fault(incomplete).code(), FaultCode::WrongState);

        assign_to_south(&node).await;
        check_separation(&node).await;
        node.send(Archive(4)).tenant("north").await.expect("archived");
        assert_eq!(list_of(&node, "north").await, [1, 5]);
    });
}

#[test]
fn an_ended_order_without_a_tenant_fails_no_list() {
    run(1, async |host| {
        place_before_tenants(&host).await;
        let node = start_with_tenants(&host, shop()).await;
        node.send(Archive(3)).await.expect("archived");
        assert_eq!(list_of(&node, "south").await, [2]);
    });
}

#[test]
fn all_tenants_see_an_aggregate_that_they_share() {
    run(1, async |host| {
        place_before_tenants(&host).await;
        let node = start_with_tenants(&host, shop().shared_by_tenants::<Order>()).await;
        assert_eq!(list_of(&node, "south").await, [1, 2, 3, 4, 5]);
        assert_eq!(node.ask(ListOrders(Of::Caller)).await, Ok(vec![1, 2, 3, 4, 5]));
        let order = node.ask(GetOrder(Of::Caller, 1)).tenant("south").await.expect("allowed");
        assert_eq!(order.map(|order| order.id), Some(1));
    });
}

#[test]
fn a_rebuild_knows_the_owner_of_a_stream_whose_first_event_is_forgotten() {
    run(1, async |host| {
        let before = place_before_tenants(&host).await;
        before.send(Carry(3)).await.expect("begun again without a tenant");
        let node = start_with_tenants(&host, shop()).await;
        assign_to_south(&node).await;
        node.send(Carry(1)).tenant("north").await.expect("begun again");
        wait_until_forgotten(&node, &[1, 3]).await;
        check_separation(&node).await;
        node.shutdown().await;

        let node = start(&host, shop().separate_tenants()).await;
        assert_eq!(saved_offset(&node), None);
        check_separation(&node).await;
    });
}

#[test]
fn saved_indexes_follow_an_assignment_also_after_a_restart() {
    run_one_build(async |host| {
        save_indexes(&host, &place_before_tenants(&host).await).await;
        let node = start_with_tenants(&host, shop()).await;
        assign_to_south(&node).await;
        check_separation(&node).await;
        check_separation(&start(&host, shop().separate_tenants()).await).await;
    });
}
