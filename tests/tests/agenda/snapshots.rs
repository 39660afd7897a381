use std::path::{Path, PathBuf};

use catga_host::{Host, Open};

use crate::fixture::*;
use crate::ledger::Op::*;
use crate::ledger::*;

fn files(rig: &Rig) -> Vec<PathBuf> {
    let mut paths = rig.host.disk().paths();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "snapshot"));
    paths
}

/// Restarts, and returns the coins of the first purse and the deposits that its load has folded.
async fn cold_load(rig: &mut Rig) -> (u64, u64) {
    rig.pass(SECOND).await;
    rig.restart().await;
    FOLDED.set(0);
    let (coins, _) = change(rig.node(), 1, &[Load]).await.expect("loaded");
    (coins, FOLDED.get())
}

async fn replace(rig: &Rig, path: &Path, content: &[u8]) {
    let (files, dir) = (rig.host.files(), path.parent().expect("a directory"));
    rig.pass(SECOND).await;
    files.create_dir(dir).await.expect("created");
    let _ = files.remove(path);
    let file = files.open(path, Open::Create).expect("created");
    file.write_at(content, 0).expect("written");
    file.sync().await.expect("synced");
    files.sync_dir(dir).await.expect("synced");
}

#[test]
fn a_load_begins_at_the_snapshot_unless_that_is_of_another_build_or_corrupt() {
    run(1, async |host| {
        let mut rig = rig_on_disk(&host).await;
        change(rig.node(), 1, &[Create, Append(998), Load]).await.expect("loaded");
        assert_eq!(cold_load(&mut rig).await, (998, 998), "the stream is short");
        change(rig.node(), 1, &[Append(202), Fill(5)]).await.expect("filled");
        assert_eq!(cold_load(&mut rig).await, (1205, 5));
        host.set_build_id(2);
        assert_eq!(cold_load(&mut rig).await, (1205, 1205), "another build");
        assert_eq!(cold_load(&mut rig).await, (1205, 0), "it has written its own");
        host.disk().flip_bit(&files(&rig)[0], 100).expect("flipped");
        assert_eq!(cold_load(&mut rig).await, (1205, 1205), "corrupt");
        for _ in 0..17 {
            change(rig.node(), 1, &[Append(1000)]).await.expect("appended");
        }
        assert_eq!(cold_load(&mut rig).await, (18_205, 17_000), "in pages after the snapshot");
    });
}

#[test]
fn a_snapshot_of_another_journal_or_ahead_of_its_stream_is_not_used() {
    run(1, async |host| {
        let mut rig = rig_on_disk(&host).await;
        change(rig.node(), 1, &[Create, Append(1100)]).await.expect("appended");
        rig.power_cut().await;
        let earlier: Vec<_> = host
            .disk()
            .paths()
            .into_iter()
            .filter_map(|path| Some((host.disk().contents(&path).ok()?, path)))
            .collect();
        rig.restart().await;
        change(rig.node(), 1, &[Append(100), Load]).await.expect("loaded");
        rig.pass(SECOND).await;
        let path = files(&rig).remove(0);
        let snapshot = host.disk().contents(&path).expect("readable");

        rig.power_cut().await;
        host.disk().wipe();
        for (content, path) in earlier.iter().chain([&(snapshot.clone(), path.clone())]) {
            replace(&rig, path, content).await;
        }
        assert_eq!(cold_load(&mut rig).await, (1100, 1100), "ahead");

        rig.power_cut().await;
        host.disk().wipe();
        rig.restart().await;
        change(rig.node(), 1, &[Create, Append(1300)]).await.expect("appended");
        replace(&rig, &path, &snapshot).await;
        assert_eq!(cold_load(&mut rig).await, (1300, 1300), "another incarnation");
    });
}

#[test]
fn a_snapshot_goes_with_the_events_and_is_harmless_if_it_comes_back() {
    run(1, async |host| {
        let mut rig = rig_on_disk(&host).await;
        change(rig.node(), 1, &[Create, Append(1100), Fill(5), BeginAgain, Fill(2)])
            .await
            .expect("filled");
        rig.pass(SECOND).await;
        let path = files(&rig).remove(0);
        let snapshot = host.disk().contents(&path).expect("readable");
        rig.pass(40 * SECOND).await;
        assert_eq!((versions(rig.node(), 1).await.len(), files(&rig).len()), (3, 0));
        replace(&rig, &path, &snapshot).await;
        assert_eq!(cold_load(&mut rig).await, (1107, 2));
        change(rig.node(), 1, &[End]).await.expect("ended");
        rig.restart().await;
        assert_eq!(change(rig.node(), 1, &[Load]).await, Err(FaultCode::StreamEnded));
    });
}

#[test]
fn a_cold_load_folds_each_page_before_it_reads_the_next() {
    run(1, async |host| {
        let rig = rig(&host).await;
        change(rig.node(), 1, &[Create]).await.expect("created");
        for _ in 0..50 {
            change(rig.node(), 1, &[Append(100)]).await.expect("appended");
        }
        FOLDED.set(0);
        let mut load = std::pin::pin!(change(rig.node(), 1, &[Load]));
        let mut most = 0;
        let loaded = std::future::poll_fn(|cx| {
            let before = FOLDED.get();
            let polled = load.as_mut().poll(cx);
            most = most.max(FOLDED.get() - before);
            polled
        });
        assert_eq!(loaded.await, Ok((5000, 5001)));
        assert!((1..=1100).contains(&most), "{most} events were folded at once");
    });
}
