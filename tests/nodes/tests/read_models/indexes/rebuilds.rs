//! How a starting node gets its indexes: from its files, or from the history.

use catga::tools::{Which, restore_on};

use super::*;

#[test]
fn a_start_continues_the_files_and_folds_only_later_events() {
    for is_crash in [false, true] {
        run_one_build(async |host| {
            let node = start(&host, shop()).await;
            place_four(&node).await;
            save_indexes(&host, &node).await;
            let saved = saved_offset(&node);
            cancel(&node, 1).await;
            place(&node, 5, "ann", 0).await;
            if !is_crash {
                node.shutdown().await;
            }

            FOLDED_ORDERS.set(0);
            let node = start(&host, shop()).await;
            assert_eq!(open_of_ann(&node).await, [4, 5]);
            assert_eq!((FOLDED_ORDERS.get(), saved_offset(&node)), (1, saved));
            assert_eq!(findings(&node), NO_FINDINGS);
        });
    }
}

#[test]
fn a_power_cut_at_any_moment_of_a_save_loses_no_entry() {
    for millis in (50..=64).step_by(2) {
        run_one_build(async |host| {
            host.disk().set_sync_time(Duration::from_millis(2)..=Duration::from_millis(2));
            let node = start(&host, shop()).await;
            place_four(&node).await;
            assert_eq!(open_of_ann(&node).await, [1, 4]);
            // The node gathers events for 50 ms, and then saves.
            edit(&node, 2, Change::Padding(SAVED_BYTES)).await;
            host.advance(Duration::from_millis(millis)).await;

            let node = start(&host, shop()).await;
            assert_eq!(open_of_ann(&node).await, [1, 4], "after {millis} ms");
            let large = node.states::<Order>().by(Order::CUSTOMER).is("bob").first().await;
            assert_eq!(large.expect("read").map(|order| order.padding.len()), Some(SAVED_BYTES));
        });
    }
}

/// Leaves Ann with the open orders 5 and 1, and forgets the first events of the orders 1 and 4.
async fn place_and_forget(node: &Node) {
    place_four(node).await;
    place(node, 5, "ann", 0).await;
    node.send(Carry(1)).await.expect("begun again");
    node.send(Archive(4)).await.expect("archived");
    wait_until_forgotten(node, &[1, 4]).await;
    assert_eq!(open_of_ann(node).await, [5, 1]);
}

#[test]
fn a_rebuild_needs_no_forgotten_event() {
    run(1, async |host| {
        place_and_forget(&start(&host, shop()).await).await;
        let node = start(&host, shop()).await;
        assert_eq!(saved_offset(&node), None);
        assert_eq!(open_of_ann(&node).await, [5, 1]);
        assert_eq!(findings(&node), NO_FINDINGS);
    });
}

#[test]
fn a_restored_node_lists_the_orders_of_its_backup_even_beside_newer_index_files() {
    run_one_build(async |host| {
        let node = start(&host, shop()).await;
        place_and_forget(&node).await;
        node.backup("/backups").await.expect("a backup");
        cancel(&node, 5).await;
        save_indexes(&host, &node).await;
        host.power_cut().await;

        let machine: Arc<dyn Host> = host.clone();
        restore_on(&machine, "/backups", Which::Latest, "/new", "node1").await.expect("restored");
        for file in index_files(&host) {
            let copy = Path::new("/new").join(file.strip_prefix("/data").expect("below it"));
            write_file(&host, &copy, &host.disk().contents(&file).expect("a file")).await;
        }
        let node = start_in(&host, shop(), "/new".into()).await;
        assert_eq!(open_of_ann(&node).await, [5, 1]);
        assert_eq!(finding(&node, "view-incomplete"), None);
    });
}

/// Starts the fourth node of `cluster` once the others have forgotten events.
async fn check_join(cluster: TestCluster) {
    let nodes = cluster.start_all(|_| shop()).await;
    place_and_forget(&nodes[0]).await;
    let new = cluster.start(3, shop()).await;
    assert_eq!(open_of_ann(&new).await, [5, 1]);
    assert_eq!(finding(&new, "view-incomplete"), None);
}

#[test]
fn a_node_that_joins_on_raft_builds_the_same_lists() {
    run(1, async |test| check_join(TestCluster::on_raft(&test, 1, 4)).await);
}

#[test]
fn a_node_that_joins_on_a_server_builds_the_same_lists() {
    run(1, async |test| check_join(TestCluster::on_server(&test, 1, 4)).await);
}

#[test]
fn a_node_shows_its_progress_and_gives_no_list_until_it_has_built_the_indexes() {
    run(1, async |host| {
        let former = start(&host, commands()).await;
        place_four(&former).await;
        // After two such states, the node cannot go on without a save.
        for id in [1, 2] {
            edit(&former, id, Change::Padding(2 * SAVED_BYTES)).await;
        }
        cancel(&former, 1).await;
        cancel(&former, 2).await;
        former.shutdown().await;

        refuse_saves(&host);
        let node = start(&host, shop()).await;
        assert!(!node.health().ready);
        let progress = finding(&node, "node-behind").expect("it is behind");
        let (_, rest) = progress.split_once("the indexes of `order`: ").expect(&progress);
        let (percent, _) = rest.split_once(" %").expect(&progress);
        assert!((1..100).contains(&percent.parse::<u8>().expect(&progress)), "{progress}");

        let orders = node.states::<Order>();
        let refusal = orders.by(Order::CUSTOMER).count().await.expect_err("it would be wrong");
        assert_eq!(refusal.code(), FaultCode::PositionNotReached);
        assert!(refusal.message().contains(" %"), "{refusal}");
        let order = orders.get(&1).await.expect("one order needs no index").expect("it exists");
        assert_eq!(order.status, Status::Cancelled);

        host.disk().heal();
        Wait::secs(120).until("it is ready", || node.health().ready).await;
        assert_eq!(open_of_ann(&node).await, [4]);
    });
}

#[test]
fn a_leader_that_cannot_write_its_indexes_passes_the_leadership_on() {
    run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        let first = leader(&nodes);
        place_four(&nodes[first]).await;
        refuse_saves(cluster.host(first));
        for id in [1, 2] {
            edit(&nodes[first], id, Change::Padding(2 * SAVED_BYTES)).await;
        }
        test.advance(Duration::from_secs(1)).await;
        cancel(&nodes[first], 1).await;

        let leads = |node: &Node| node.cluster().status().is_leader;
        cluster.wait_until("another node leads", || !leads(&nodes[first])).await;
        assert!(!nodes[first].health().ready);
        cluster.host(first).disk().heal();
        cluster.wait_until("it is ready", || nodes[first].health().ready).await;
        assert_eq!(open_of_ann(&nodes[first]).await, [4]);
    });
}
