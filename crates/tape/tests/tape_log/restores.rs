//! New incarnations.

use std::path::Path;

use catga_host::{Open, timeout};
use catga_journal::{Backups, Which};
use catga_tape::{DataDir, FormerJournal, Options, back_up_stopped, restore};
use catga_virtual_host::run;
use catga_vocabulary::{Fault, Offset};

use crate::cluster::{ms, name};
use crate::nodes::{Nodes, on_disk};

fn in_new_dir(node: usize) -> Options {
    on_disk(node).with_data_dir("/new")
}

/// Restores the backup on the machine 0.
async fn restore_into(nodes: &Nodes, options: &Options) -> Result<u64, Fault> {
    let host = nodes.machine(0);
    let backup = Backups::new("/backups").whole(&host.files(), Which::Latest).expect("a backup");
    let (store, _) = nodes.server.connect(&host, name(9));
    let former =
        FormerJournal { named: Some(backup.backup().position.incarnation), running: Vec::new() };
    restore(&host, &*store, &backup, options, &former).await
}

async fn failure(nodes: &mut Nodes, node: usize) -> String {
    let fault = timeout(&*nodes.host, ms(1000), nodes.journal(node).failed()).await;
    nodes.stop(node).await;
    fault.expect("the node stops").to_string()
}

#[test]
fn restore_stops_the_running_nodes_and_new_ones_fetch_its_state() {
    run(1, async |_| {
        let mut nodes = Nodes::new(2);
        for node in 0..2 {
            nodes.start(node).await;
        }
        nodes.commit(10).await;
        nodes.journal(0).backup(Backups::new("/backups"), Offset(11)).await.unwrap();
        nodes.commit(5).await;
        let former = nodes.journal(0).incarnation();

        let incarnation = restore_into(&nodes, &in_new_dir(0)).await.unwrap();
        assert_ne!(incarnation, former);
        for node in 0..2 {
            assert!(
                failure(&mut nodes, node).await.contains("a restore has ended the incarnation")
            );
        }
        let occupied = restore_into(&nodes, &on_disk(0)).await.unwrap_err();
        assert!(occupied.message().contains("/data has data of a node"), "{occupied}");
        assert!(nodes.refusal(1, on_disk(1)).await.contains("after a restore"));
        assert!(nodes.refusal(1, in_new_dir(1)).await.contains("no other node is running"));

        for node in 0..2 {
            nodes.try_start(node, in_new_dir(node)).await.unwrap();
            assert_eq!(nodes.journal(node).incarnation(), incarnation);
        }
        nodes.assert_events(10).await;
        nodes.commit(3).await;
        for node in 0..2 {
            nodes.power_cut(node).await;
        }
        for node in [1, 0] {
            nodes.try_start(node, in_new_dir(node)).await.unwrap();
        }
        nodes.assert_events(13).await;
    });
}

#[test]
fn interrupted_restore_leaves_a_directory_on_which_no_node_starts() {
    run(1, async |_| {
        let mut nodes = Nodes::new(1);
        nodes.start(0).await;
        nodes.commit(1).await;
        nodes.journal(0).backup(Backups::new("/backups"), Offset(2)).await.unwrap();
        nodes.stop(0).await;
        nodes.server.reject_writes(Some(catga_tape::StoreError::Full("no room".into())));
        assert!(restore_into(&nodes, &in_new_dir(0)).await.is_err());
        nodes.server.reject_writes(None);
        assert!(nodes.refusal(0, in_new_dir(0)).await.contains("was interrupted"));
        nodes.start(0).await;
        nodes.assert_events(1).await;
    });
}

#[test]
fn failed_restore_is_run_again_and_spares_other_files() {
    run(1, async |_| {
        let mut nodes = Nodes::new(1);
        nodes.start(0).await;
        nodes.commit(1).await;
        nodes.journal(0).backup(Backups::new("/backups"), Offset(2)).await.unwrap();
        nodes.stop(0).await;
        nodes.server.reject_writes(Some(catga_tape::StoreError::Full("no room".into())));
        assert!(restore_into(&nodes, &in_new_dir(0)).await.is_err());
        nodes.server.reject_writes(None);
        let files = nodes.machine(0).files();
        let notes = Path::new("/new/journal/notes.txt");
        files.open(notes, Open::Create).unwrap();

        let running = files.lock(Path::new("/new/lock")).unwrap();
        let before = nodes.machines[0].disk().paths();
        let in_use = restore_into(&nodes, &in_new_dir(0)).await.unwrap_err();
        assert!(in_use.message().contains("is in use"), "{in_use}");
        assert_eq!(nodes.machines[0].disk().paths(), before);
        drop(running);

        restore_into(&nodes, &in_new_dir(0)).await.unwrap();
        files.open(notes, Open::Read).unwrap();
        nodes.try_start(0, in_new_dir(0)).await.unwrap();
        nodes.assert_events(1).await;
    });
}

#[test]
fn node_that_stops_for_lost_entries_exports_them_and_gives_the_state_of_a_new_incarnation() {
    run(1, async |_| {
        let mut nodes = Nodes::new(1);
        nodes.start(0).await;
        nodes.commit(10).await;
        nodes.server.lose_tail(3);
        nodes.server.edit(|records| records.push("other".into()));
        assert!(failure(&mut nodes, 0).await.contains("has lost records"));

        let host = nodes.machine(0);
        let lost = DataDir::lost_entries(&*host.files(), Path::new("/data")).unwrap();
        let sequence = |entry| catga_engine::Entry::decode(entry).unwrap().effects[0].id.sequence;
        assert_eq!(lost.iter().map(|it| sequence(&it.entry)).collect::<Vec<_>>(), [8, 9, 10]);

        let owner = DataDir::owner(&*host.files(), Path::new("/data"));
        assert_eq!(owner, Ok(Some(("shop".to_owned(), name(0)))));
        back_up_stopped(&host, &on_disk(0), Backups::new("/backups")).await.unwrap();
        restore_into(&nodes, &in_new_dir(0)).await.unwrap();
        nodes.try_start(0, in_new_dir(0)).await.unwrap();
        nodes.assert_events(10).await;
    });
}

#[test]
fn stopped_node_that_lags_stays_unchanged_and_hides_no_later_backup() {
    run(1, async |_| {
        let mut nodes = Nodes::new(1);
        nodes.start(0).await;
        nodes.commit(2).await;
        nodes.stop(0).await;
        nodes.try_start(0, in_new_dir(0)).await.unwrap();
        nodes.commit(2).await;
        let later = nodes.journal(0).backup(Backups::new("/backups"), Offset(5)).await.unwrap();

        let disk = nodes.machines[0].disk();
        let host = nodes.machine(0);
        host.files().remove(Path::new("/data/lock")).unwrap();
        let contents = || {
            let paths = disk.paths().into_iter().filter(|path| path.starts_with("/data"));
            Vec::from_iter(paths.map(|path| (disk.contents(&path).unwrap(), path)))
        };
        let before = contents();
        let best = back_up_stopped(&host, &on_disk(0), Backups::new("/backups")).await.unwrap();
        assert_eq!((best.number, best.position), (later.number, later.position));
        let own = back_up_stopped(&host, &on_disk(0), Backups::new("/other")).await.unwrap();
        assert_eq!(own.position.offset, Offset(3));
        assert!(contents() == before);
    });
}
