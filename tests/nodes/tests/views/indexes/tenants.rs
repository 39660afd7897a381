//! Reads and lists under `separate_tenants`.

use super::*;

/// North has the orders 1, 4 and 5, and South has order 2. Order 3 belongs to no tenant.
async fn place_for_tenants(node: &Node) {
    for (id, tenant) in [(1, "north"), (2, "south"), (4, "north"), (5, "north")] {
        node.send(placing(id, "ann", id.into())).tenant(tenant).await.expect("placed");
    }
    place(node, 3, "ann", 3).await;
}

async fn list_of(node: &Node, tenant: &str) -> Vec<u32> {
    node.ask(ListOrders(Of::Caller)).tenant(tenant).await.expect("a list")
}

async fn check_separation(node: &Node) {
    assert_eq!(list_of(node, "north").await, [1, 4, 5]);
    assert_eq!(list_of(node, "south").await, [2]);
    assert_eq!(list_of(node, "nort").await, [0; 0]);
    assert_eq!(node.ask(ListOrders(Of::Caller)).await, Ok(vec![1, 2, 3, 4, 5]));
    assert_eq!(node.ask(ListOrders(Of::AllTenants)).tenant("south").await, Ok(vec![1, 2, 3, 4, 5]));

    let get = async |of, id| node.ask(GetOrder(of, id)).tenant("south").await;
    assert_eq!(fault(get(Of::Caller, 1).await).code(), FaultCode::Denied);
    for (of, id) in [(Of::Caller, 2), (Of::Caller, 3), (Of::AllTenants, 1)] {
        assert_eq!(get(of, id).await.expect("allowed").map(|order| order.id), Some(id));
    }
}

#[test]
fn a_tenant_lists_only_its_own_orders_and_an_order_of_no_tenant_is_a_finding() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop().separate_tenants()).await;
        place_for_tenants(&node).await;
        let before_the_indexes = node.ask(GetOrder(Of::Caller, 5)).tenant("south").await;
        assert_eq!(fault(before_the_indexes).code(), FaultCode::Denied);
        check_separation(&node).await;

        let message = finding(&node, "stream-shared").expect("order 3 is in no tenant's list");
        assert!(message.contains("without a tenant"), "{message}");

        // A later writer does not become the owner.
        cancel(&node, 1).await;
        let change = Edit(3, vec![Change::Status(Status::Shipped)]);
        node.send(change).tenant("north").await.expect("all tenants may use it");
        check_separation(&node).await;

        node.send(Archive(4)).tenant("north").await.expect("archived");
        assert_eq!(list_of(&node, "north").await, [1, 5]);
    });
}

#[test]
fn all_tenants_see_an_aggregate_that_they_share() {
    run(1, async |host| {
        let builder = shop().separate_tenants().shared_by_tenants::<Order>();
        let node = start_in_memory(&host, builder).await;
        place_for_tenants(&node).await;
        assert_eq!(list_of(&node, "south").await, [1, 2, 3, 4, 5]);
        let order = node.ask(GetOrder(Of::Caller, 1)).tenant("south").await.expect("allowed");
        assert_eq!(order.map(|order| order.id), Some(1));
    });
}

#[test]
fn a_rebuild_knows_the_owner_of_a_stream_whose_first_event_is_forgotten() {
    run(1, async |host| {
        let node = start(&host, shop().separate_tenants()).await;
        place_for_tenants(&node).await;
        node.send(Carry(1)).await.expect("begun again without a tenant");
        node.send(Carry(3)).tenant("north").await.expect("begun again by a tenant");
        wait_until_forgotten(&node, &[1, 3]).await;
        check_separation(&node).await;
        node.shutdown().await;

        let node = start(&host, shop().separate_tenants()).await;
        assert_eq!(saved_offset(&node), None);
        check_separation(&node).await;
    });
}

#[test]
fn the_option_separates_orders_that_were_indexed_without_it() {
    run_one_build(async |host| {
        let node = start(&host, shop()).await;
        place_for_tenants(&node).await;
        save_indexes(&host, &node).await;
        assert_eq!(list_of(&node, "south").await, [1, 2, 3, 4, 5]);
        check_separation(&start(&host, shop().separate_tenants()).await).await;
    });
}
