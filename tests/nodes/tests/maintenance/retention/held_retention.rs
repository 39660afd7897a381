//! Retention waits while the jobs of a restored backup are held.

use std::fs;
use std::path::{Path, PathBuf};

use catga_host::{Files, Open};
use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::{Filled, app_on_disk, change, versions};

#[test]
fn an_ended_saga_keeps_its_steps_while_jobs_are_held() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        app.configure = |builder| {
            let mut limits = catga::Limits::default();
            limits.ended_sagas = MINUTE;
            builder.limits(limits)
        };
        app.release(function!(|saga, _, _| saga.send(tell("a")).await)).await;
        app.answer().await.expect("a reply");
        app.transact(|tx| _ = tx.send(tell("b")).after(HOUR)).await.expect("sent");
        app.node().backup("/backups").await.expect("a backup");
        app.restore().await;
        app.pass(4 * MINUTE).await;
        assert_eq!(app.reach(SagaState::Ended).await.steps.len(), 1);
        app.node().resume_restored().await.expect("resumed");
        app.pass(4 * MINUTE).await;
        assert_eq!(app.reach(SagaState::Ended).await.steps.len(), 0);
    });
}

#[test]
fn the_time_of_a_hold_does_not_count_for_an_ended_stream() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(2 * SECOND).await;
            saga.sleep(5 * SECOND).await;
            saga.next::<Filled>(&1_u32).await?;
            ok("got")
        });
        let mut app = app_on_disk(&host).await;
        app.configure = |builder| {
            let mut limits = catga::Limits::default();
            limits.forget_interval = SECOND;
            catga_tests::purses::with_ledger(builder).limits(limits)
        };
        app.release(function).await;
        app.begin().await;
        change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
        app.node().backup("/backups").await.expect("a backup");
        app.restore().await;
        app.pass(2 * MINUTE).await;
        app.node().shutdown().await;
        app.restart().await;
        app.node().resume_restored().await.expect("resumed");
        app.pass(2 * SECOND).await;
        app.restart().await;
        assert_eq!(app.answer().await, ok("got"));
        app.pass(2 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [3]);
    });
}

/// Writes a data directory in which a stream has ended before a hold of five minutes.
async fn write_golden(app: &mut TestApp, dir: &Path) {
    change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
    app.transact(|tx| _ = tx.send(tell("b")).after(HOUR)).await.expect("sent");
    app.node().backup("/backups").await.expect("a backup");
    app.power_cut().await;
    let (host, which) = (app.host.clone() as _, catga::tools::Which::Latest);
    let restored = catga::tools::restore_on(&host, "/backups", which, "/golden", "golden");
    restored.await.expect("restored");
    let node = start_golden(app).await;
    app.pass(5 * MINUTE).await;
    node.resume_restored().await.expect("resumed");
    app.pass(2 * SECOND).await;
    node.shutdown().await;
    for path in app.host.disk().paths() {
        let Ok(target) = path.strip_prefix("/golden").map(|it| dir.join(it)) else { continue };
        fs::create_dir_all(target.parent().expect("a file")).expect("created");
        fs::write(target, app.host.disk().contents(path).expect("a file")).expect("written");
    }
}

async fn start_golden(app: &TestApp) -> Node {
    let dir = catga::DataDir::new("/golden").segment_bytes(4096);
    let mut limits = catga::Limits::default();
    limits.forget_interval = SECOND;
    app.builder().limits(limits).name("golden").data_dir(dir).start().await.expect("it starts")
}

/// `GOLDEN_HOLD=DIR` writes such a directory. The stored one lacks its reserve, and most zeros at the end of its log.
#[test]
fn a_stored_hold_delays_forgetting() {
    if let Some(dir) = std::env::var_os("GOLDEN_HOLD") {
        run(1, async |host| write_golden(&mut app_on_disk(&host).await, dir.as_ref()).await);
    }
    run(2, async |host| {
        let mut app = app_on_disk(&host).await;
        app.power_cut().await;
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/held-time");
        let mut paths = vec![(golden, PathBuf::from("/golden"))];
        while let Some((from, to)) = paths.pop() {
            if let Ok(entries) = fs::read_dir(&from) {
                host.disk().create_dir(&to).await.expect("created");
                paths.extend(entries.flatten().map(|it| (it.path(), to.join(it.file_name()))));
            } else {
                let file = host.disk().open(&to, Open::Create).expect("created");
                file.write_at(&fs::read(from).expect("a file"), 0).expect("written");
            }
        }
        host.step_wall(5 * MINUTE + 3 * SECOND);
        let node = start_golden(&app).await;
        app.pass(15 * SECOND).await;
        assert_eq!(versions(&node, 1).await, [1, 2, 3]);
        app.pass(MINUTE).await;
        assert_eq!(versions(&node, 1).await, [3]);
    });
}
