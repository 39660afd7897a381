//! Projections in the backups of a single node.

use catga::admin::Backups;
use catga_testkit::VirtualHost;
use catga_testkit::disk::{self, CrashStates};

use super::*;

async fn start(host: &Arc<VirtualHost>, builder: Builder, dir: &str) -> Node {
    builder.name("node1").host(host.clone()).data_dir(dir).start().await.expect("it starts")
}

async fn restore(host: &Arc<VirtualHost>, which: Which, dir: &str) {
    restore_on(&(host.clone() as _), "/backups", which, dir, "node1").await.expect("restored");
}

/// Restores three forgotten sales into `/restored`.
async fn restore_three(host: &Arc<VirtualHost>) {
    let node = start(host, shop(), "/data").await;
    assert_eq!(node.backup("/backups").await.expect("a backup").attached, [""; 0]);
    pay_and_forget(&node, 0..3).await;
    let backup = node.backup("/backups").await.expect("a backup");
    assert_eq!(backup.attached, ["sales.view", "sales.view-proof"]);
    assert_eq!(backup.lacking, [""; 0]);
    node.shutdown().await;
    restore(host, Which::Latest, "/restored").await;
}

#[test]
fn each_backup_has_all_sales_while_their_events_are_being_forgotten() {
    run(1, async |host| {
        let node = start(&host, shop(), "/data").await;
        // So that rounds of retention fall into backups.
        host.disk().set_sync_time(ms(10)..=ms(150));
        for cart in 0..12 {
            node.send(Pay(cart)).await.expect("paid");
            host.sleep(ms(200) * cart).await;
            node.backup("/backups").await.expect("a backup");
            // Beyond the pause between forced checkpoints, and within the life of a copy.
            host.sleep(Duration::from_mins(2)).await;
        }
        assert!(node.events().of::<Paid>().page(100).await.expect("a page").events.is_empty());
        node.shutdown().await;
        host.disk().set_sync_time(ms(0)..=ms(1));
        for number in 1..=12 {
            let dir = format!("/restored-{number}");
            restore(&host, Which::Number(number), &dir).await;
            let node = start(&host, shop(), &dir).await;
            assert_eq!(sales(&node).await, (number as usize, vec![]));
            node.shutdown().await;
        }
    });
}

#[test]
fn a_power_cut_during_the_first_start_loses_no_restored_view() {
    let recording = run(1, async |host| {
        restore_three(&host).await;
        host.disk().record();
        start(&host, shop(), "/restored").await;
        assert!(host.disk().contents("/restored/restored-views/sales.view").is_err());
        host.disk().recording().expect("it records")
    });
    let mut seen = Vec::new();
    for state in CrashStates::new(recording, 1).random(1) {
        // Most states differ only in the files of the journal, or in temporary ones.
        let mut paths = state.disk.paths();
        paths.retain(|it| it.ends_with("sales.view") || it.ends_with("sales.view-proof"));
        let views: Vec<_> =
            paths.into_iter().map(|it| (state.disk.contents(&it).ok(), it)).collect();
        if seen.contains(&views) {
            continue;
        }
        seen.push(views);
        run(1, async |_| {
            let node = start(&VirtualHost::with_disk(2, state.disk), shop(), "/restored").await;
            assert_eq!(sales(&node).await, (3, vec![]), "after {}", state.after);
        });
    }
    assert!(seen.len() >= 4, "{} states", seen.len());
}

#[test]
fn a_restored_view_waits_for_a_start_that_can_adopt_it() {
    run(1, async |host| {
        restore_three(&host).await;
        start(&host, till(|_| {}), "/restored").await.shutdown().await;
        host.power_cut().await;
        let reads = disk::Fault::of(disk::Call::Read).every();
        host.disk().fail(reads.on(|path| path.ends_with("restored-views/sales.view")));
        let started = shop().name("node1").host(host.clone()).data_dir("/restored").start().await;
        let error = started.expect_err("the view cannot be read").to_string();
        assert!(error.contains("cannot adopt the restored projection `sales`"), "{error}");
        host.disk().heal();
        host.power_cut().await;
        assert_eq!(sales(&start(&host, shop(), "/restored").await).await, (3, vec![]));
    });
}

#[test]
fn a_backup_that_cannot_copy_a_view_names_it_and_removes_no_older_one() {
    run(1, async |host| {
        restore_three(&host).await;
        let node = start(&host, shop(), "/restored").await;
        node.resume_restored().await.expect("resumed");
        host.disk().flip_bit("/restored/views/sales.view", 100).expect("a checkpoint");
        let whole = node.backup("/backups").await.expect("the state in memory is written again");
        pay_and_forget(&node, 3..4).await;
        let reads = disk::Fault::of(disk::Call::Read).every();
        host.disk().fail(reads.on(|path| path.ends_with("views/sales.view")));
        let backup = node.backup(Backups::new("/backups").keep(1)).await.expect("a backup");
        assert_eq!(backup.lacking, ["projection `sales`"]);
        host.disk().heal();
        restore(&host, Which::Number(whole.number), "/again").await;
        assert_eq!(sales(&start(&host, shop(), "/again").await).await, (3, vec![]));
    });
}

#[test]
fn backups_of_an_incomplete_view_spare_the_last_complete_one() {
    for into in [Backups::new("/backups").keep(1), Backups::new("/backups").thinned()] {
        run(1, async |host| {
            host.set_wall(Timestamp::from_millis(30_000 * 86_400_000));
            let node = start(&host, shop(), "/data").await;
            pay_and_forget(&node, 0..3).await;
            node.backup(into.clone()).await.expect("a backup");
            let complete = node.backup(into.clone()).await.expect("a backup").number;
            node.shutdown().await;
            host.power_cut().await;
            host.disk().flip_bit("/data/views/sales.view", 100).expect("a checkpoint");
            let node = start(&host, shop(), "/data").await;
            assert_eq!(sales(&node).await, (0, vec!["view-incomplete"]));
            for hours in [0, 0, 48] {
                host.step_wall(Duration::from_hours(hours));
                let backup = node.backup(into.clone()).await.expect("a backup");
                assert_eq!(backup.lacking, ["projection `sales`"]);
            }
            let mut left: Vec<_> = into.list(&host.files()).expect("backups").into_keys().collect();
            // The last one of its day, if they are thinned.
            left.retain(|number| *number != 4);
            assert_eq!(left, [complete, 5]);
            restore(&host, Which::Number(complete), "/restored").await;
            assert_eq!(sales(&start(&host, shop(), "/restored").await).await, (3, vec![]));
        });
    }
}

#[test]
fn a_backup_names_a_table_that_has_no_file_on_the_node() {
    run(1, async |host| {
        // The tables of a simulated machine are in memory.
        let node = start(&host, tables::with_table(), "/data").await;
        pay_and_forget(&node, 0..1).await;
        assert_eq!(node.backup("/backups").await.expect("a backup").lacking, ["table `receipts`"]);
    });
}
