//! Damaged files of indexes, and a disk that takes no more.

use super::*;

/// Reads Ann's open orders. The read that finds the damage may fail, but no read may be wrong.
async fn check_repaired(node: &Node, damage: &str) {
    let list = node.states::<Order>().by(Order::OPEN_CUSTOMER).is("ann");
    match list.take(9).await {
        Ok(orders) => assert_eq!(ids(&orders), [1, 4], "{damage}"),
        Err(fault) => assert_eq!(fault.code(), FaultCode::PositionNotReached, "{damage}"),
    }
    assert_eq!(open_of_ann(node).await, [1, 4], "{damage}");
    assert_eq!(findings(node), NO_FINDINGS, "{damage}");
}

/// The path and the contents of one file.
struct SavedFile {
    path: PathBuf,
    contents: Vec<u8>,
}

/// Saves the indexes of four orders, and returns the node with their files.
async fn save_four(host: &Arc<VirtualHost>) -> (Node, Vec<SavedFile>) {
    let node = start(host, shop()).await;
    place_four(&node).await;
    save_indexes(host, &node).await;
    let read = |path| SavedFile { contents: host.disk().contents(&path).expect("a file"), path };
    let files: Vec<_> = index_files(host).into_iter().map(read).collect();
    assert_eq!(files.len(), 2, "a manifest and a table");
    (node, files)
}

/// Stops the node, and replaces the files of its indexes by `files`.
async fn put_back(host: &VirtualHost, files: impl IntoIterator<Item = &SavedFile>) {
    host.power_cut().await;
    for path in index_files(host) {
        host.files().remove(&path).expect("removed");
    }
    for file in files {
        write_file(host, &file.path, &file.contents).await;
    }
}

#[test]
fn a_flipped_bit_in_any_part_of_a_file_gives_no_wrong_list() {
    run_one_build(async |host| {
        let (_, files) = save_four(&host).await;
        let mut rebuilds = 0;
        for file in &files {
            // The padding at the end of a file has no meaning.
            let length = file.contents.iter().rposition(|byte| *byte != 0).expect("contents");
            for byte in (0..=8).map(|eighth| length * eighth / 8) {
                put_back(&host, &files).await;
                host.disk().flip_bit(&file.path, byte as u64).expect("flipped");
                let node = start(&host, shop()).await;
                check_repaired(&node, &format!("byte {byte} of {}", file.path.display())).await;
                rebuilds += u32::from(saved_offset(&node).is_none());
            }
        }
        assert!(rebuilds >= 4, "{rebuilds} rebuilds");
    });
}

#[test]
fn a_removed_file_is_replaced() {
    run_one_build(async |host| {
        let (_, files) = save_four(&host).await;
        for kept in &files {
            put_back(&host, [kept]).await;
            let node = start(&host, shop()).await;
            check_repaired(&node, &format!("only {}", kept.path.display())).await;
            assert_eq!(saved_offset(&node), None);
        }
        let node = start(&host, shop()).await;
        save_indexes(&host, &node).await;
        assert_eq!(index_files(&host).len(), 2);
    });
}

#[test]
fn a_running_node_repairs_a_table_and_reads_one_order_meanwhile() {
    run_one_build(async |host| {
        let (_, files) = save_four(&host).await;
        let node = start(&host, shop()).await;
        let table = files.iter().find(|file| !file.path.ends_with("manifest")).expect("a table");
        // The value and the name of the next field, in MessagePack.
        let needle = b"bob\xa5cents";
        let in_state = table.contents.windows(needle.len()).rposition(|bytes| bytes == needle);
        host.disk().flip_bit(&table.path, in_state.expect("a state") as u64).expect("flipped");

        let order = node.states::<Order>().get(&2).await.expect("read").expect("it exists");
        assert_eq!(order.customer, "bob");
        check_repaired(&node, "a state").await;
        assert_eq!(listed!(node.states::<Order>().by(Order::CUSTOMER).is("bob")), [2]);
    });
}

#[test]
fn lists_go_on_while_saves_fail_and_fail_once_the_memory_is_full() {
    run_one_build(async |host| {
        let node = start(&host, shop()).await;
        place_four(&node).await;
        refuse_saves(&host);
        edit(&node, 2, Change::Padding(2 * SAVED_BYTES)).await;
        Wait::secs(120).until("the save fails", || findings(&node) == ["work-failing"]).await;
        cancel(&node, 1).await;
        assert_eq!(open_of_ann(&node).await, [4]);

        edit(&node, 3, Change::Padding(2 * SAVED_BYTES)).await;
        Wait::secs(120).until("it is not ready", || !node.health().ready).await;
        let message = finding(&node, "node-behind").expect("it says why");
        assert!(message.contains("cannot write the indexes of `order`"), "{message}");
        place(&node, 5, "ann", 0).await;
        let count = node.states::<Order>().by(Order::CUSTOMER).count().await;
        assert_eq!(count.map_err(|fault| fault.code()), Err(FaultCode::PositionNotReached));

        host.disk().heal();
        Wait::secs(120).until("it has recovered", || findings(&node).is_empty()).await;
        assert_eq!(open_of_ann(&node).await, [4, 5]);
    });
}

#[test]
fn a_save_that_does_not_fit_on_the_disk_succeeds_once_there_is_room() {
    run_one_build(async |host| {
        let node = start(&host, shop()).await;
        place_four(&node).await;
        edit(&node, 2, Change::Padding(SAVED_BYTES)).await;
        host.disk().set_capacity(host.disk().used_bytes() + (1 << 20));
        Wait::secs(120).until("the save fails", || finding(&node, "work-failing").is_some()).await;
        assert_eq!(open_of_ann(&node).await, [1, 4]);

        host.disk().set_capacity(1 << 40);
        Wait::secs(120).until("it is saved", || saved_offset(&node).is_some()).await;
        let node = start(&host, shop()).await;
        assert_eq!(open_of_ann(&node).await, [1, 4]);
        assert!(saved_offset(&node).is_some());
    });
}
