use std::path::PathBuf;

use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::*;

fn files(app: &TestApp) -> Vec<PathBuf> {
    let mut paths = app.host.disk().paths();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "snapshot"));
    paths
}

/// Restarts, and returns the coins of the first purse and the deposits that its load has folded.
async fn cold_load(app: &mut TestApp) -> (u64, u64) {
    app.pass(SECOND).await;
    app.restart().await;
    FOLDED.set(0);
    let (coins, _) = change(app.node(), 1, &[Load]).await.expect("loaded");
    (coins, FOLDED.get())
}

#[test]
fn a_load_begins_at_the_snapshot_unless_that_is_of_another_build_or_corrupt() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        change(app.node(), 1, &[Create, Append(998), Load]).await.expect("loaded");
        assert_eq!(cold_load(&mut app).await, (998, 998), "the stream is short");
        change(app.node(), 1, &[Append(202), Fill(5)]).await.expect("filled");
        assert_eq!(cold_load(&mut app).await, (1205, 5));
        host.set_build_id(2);
        assert_eq!(cold_load(&mut app).await, (1205, 1205), "another build");
        assert_eq!(cold_load(&mut app).await, (1205, 0), "it has written its own");
        host.disk().flip_bit(&files(&app)[0], 100).expect("flipped");
        assert_eq!(cold_load(&mut app).await, (1205, 1205), "corrupt");
        for _ in 0..17 {
            change(app.node(), 1, &[Append(1000)]).await.expect("appended");
        }
        assert_eq!(cold_load(&mut app).await, (18_205, 17_000), "in pages after the snapshot");
    });
}

#[test]
fn a_snapshot_of_another_journal_or_ahead_of_its_stream_is_not_used() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        change(app.node(), 1, &[Create, Append(1100)]).await.expect("appended");
        app.power_cut().await;
        let earlier: Vec<_> = host
            .disk()
            .paths()
            .into_iter()
            .filter_map(|path| Some((host.disk().contents(&path).ok()?, path)))
            .collect();
        app.restart().await;
        change(app.node(), 1, &[Append(100), Load]).await.expect("loaded");
        app.pass(SECOND).await;
        let path = files(&app).remove(0);
        let snapshot = host.disk().contents(&path).expect("readable");

        app.power_cut().await;
        host.disk().wipe();
        for (content, path) in earlier.iter().chain([&(snapshot.clone(), path.clone())]) {
            replace(&app, path, content).await;
        }
        assert_eq!(cold_load(&mut app).await, (1100, 1100), "ahead");

        app.power_cut().await;
        host.disk().wipe();
        app.restart().await;
        change(app.node(), 1, &[Create, Append(1300)]).await.expect("appended");
        replace(&app, &path, &snapshot).await;
        assert_eq!(cold_load(&mut app).await, (1300, 1300), "another incarnation");
    });
}

#[test]
fn a_snapshot_goes_with_the_events_and_again_if_it_comes_back() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        change(app.node(), 1, &[Create, Append(1100), Fill(5), BeginAgain, Fill(2)])
            .await
            .expect("filled");
        app.pass(SECOND).await;
        let path = files(&app).remove(0);
        let snapshot = host.disk().contents(&path).expect("readable");
        app.pass(40 * SECOND).await;
        assert_eq!((versions(app.node(), 1).await.len(), files(&app).len()), (3, 0));
        replace(&app, &path, &snapshot).await;
        assert_eq!(cold_load(&mut app).await, (1107, 2));
        app.pass(SECOND).await;
        let unfinished = path.with_extension("new");
        replace(&app, &path, &snapshot).await;
        replace(&app, &unfinished, &snapshot[..snapshot.len() - 9]).await;
        app.restart().await;
        app.pass(SECOND).await;
        assert!(!host.disk().paths().iter().any(|it| [&path, &unfinished].contains(&it)));
        change(app.node(), 1, &[End]).await.expect("ended");
        app.restart().await;
        assert_eq!(change(app.node(), 1, &[Load]).await, Err(FaultCode::StreamEnded));
    });
}

#[test]
fn a_cold_load_folds_each_page_before_it_reads_the_next() {
    run(1, async |host| {
        let app = app(&host).await;
        change(app.node(), 1, &[Create]).await.expect("created");
        for _ in 0..50 {
            change(app.node(), 1, &[Append(100)]).await.expect("appended");
        }
        FOLDED.set(0);
        let mut load = std::pin::pin!(change(app.node(), 1, &[Load]));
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
