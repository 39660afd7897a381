//! Tests the order service with a corrupt, shared, removed or full disk.

mod cluster;
mod frames;
mod mount;
mod rig;

use std::fs;
use std::io::Write;
use std::time::{Duration, Instant};

use catga_crash_test::harness::files_below;
use catga_fleet::Server;
use catga_servers::{BTRFS, E2FSPROGS, Program, require_root};

use self::frames::{Frames, flip};
use self::mount::Mount;
use self::rig::{Rig, options, startup_error};

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_file_is_named_at_startup_and_left_unchanged() {
    let mut rig = Rig::start().await;
    rig.order(50).await;
    rig.kill_when_idle().await;
    let log = Frames::of_log(&rig.data);
    let records = log.records();
    let middle = records[records.len() / 2];
    let last = records[records.len() - 1];
    let identity = rig.data.join("identity");
    let half = fs::metadata(&identity).expect("a file").len() as usize / 2;
    for (what, path, at) in [
        ("the last record", &log.path, last.at + 24 + last.len / 2),
        ("the length of the last record", &log.path, last.at + 4),
        ("a record in the middle", &log.path, middle.at + 24 + middle.len / 2),
        ("the head of the segment", &log.path, 20),
        ("the identity", &identity, half),
    ] {
        flip(path, at);
        let before = files_below(&rig.data).expect("readable files");
        let output = rig.expect_startup_error().await;
        let name = path.file_name().expect("a name").to_string_lossy();
        assert!(output.contains(&*name), "{what}: {name} is missing in: {output}");
        let after = files_below(&rig.data).expect("readable files");
        let names = || (before.keys().collect::<Vec<_>>(), after.keys().collect::<Vec<_>>());
        assert!(before == after, "{what}: the disk was changed: {:?}", names());
        flip(path, at);
    }
    rig.restart().await;
    rig.expect_all_orders().await;
    rig.order(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_which_only_the_head_is_left_is_named_at_startup() {
    let mut rig = Rig::start().await;
    rig.order(3).await;
    rig.kill_when_idle().await;
    let log = Frames::of_log(&rig.data);
    fs::remove_file(rig.data.join("log/0000000000000002.log")).expect("the spare segment");
    let bytes = fs::read(&log.path).expect("a segment");
    fs::write(&log.path, &bytes[..log.frames[0].at]).expect("written");
    let output = rig.expect_startup_error().await;
    assert!(output.contains("0000000000000001.log") && output.contains("cut short"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incomplete_last_write_is_truncated() {
    let mut rig = Rig::start().await;
    for round in 0..3 {
        rig.order(10).await;
        rig.kill_when_idle().await;
        let log = Frames::of_log(&rig.data);
        let mut bytes = fs::read(&log.path).expect("a segment");
        // A write that was not synced may leave any bytes.
        let garbage: Vec<u8> =
            (0..200 + round * 3000).map(|at| (at * 31 % 251) as u8 | 1).collect();
        bytes[log.end..log.end + garbage.len()].copy_from_slice(&garbage);
        fs::write(&log.path, bytes).expect("written");
        rig.restart().await;
        rig.expect_all_orders().await;
    }
    rig.order(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_belongs_to_one_process_and_one_node() {
    let mut rig = Rig::start().await;
    rig.order(3).await;
    let output = startup_error(Server::start(options(&rig.data)).await);
    assert!(output.contains("in use by another process"), "{output}");
    rig.order(3).await;
    rig.expect_all_orders().await;
    rig.server.kill().expect("the node is killed");
    let output = startup_error(Server::start(options(&rig.data).node("node2")).await);
    assert!(output.contains("`node1`") && output.contains("`node2`"), "{output}");
    rig.restart().await;
    rig.expect_all_orders().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_when_its_data_directory_is_removed() {
    let mut rig = Rig::start().await;
    rig.order(10).await;
    fs::remove_dir_all(&rig.data).expect("removed");
    let removed = Instant::now();
    // An order that is sent a second later fails, and then the process exits.
    let mut sent_after = Duration::ZERO;
    while let Ok(answer) = rig.try_order().await
        && answer.status == 201
    {
        assert!(
            sent_after < Duration::from_secs(1),
            "it still acknowledges orders without its directory"
        );
        sent_after = removed.elapsed();
    }
    while let Ok(answer) = rig.try_order().await {
        assert_ne!(answer.status, 201, "it acknowledged an order after one had failed");
    }
    let (status, output) = rig.server.wait_until_exited().await.expect("the node exits");
    assert!(!status.success(), "{output}");
    assert!(output.contains("removed"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_full_disk_rejects_orders_until_there_is_space() {
    require_root().expect("root");
    let dir = tempfile::tempdir().expect("a directory");
    let small = dir.path().join("small");
    fs::create_dir(&small).expect("made");
    let _mounted = Mount::new(&small, "160m").expect("a small file system");
    // Large enough for the log and the history of its checkpoints. The program's own log is on another disk, as is
    // recommended for production.
    let options = options(&small.join("node1")).log(dir.path().join("node1.log"));
    let mut rig = Rig::start_with(dir, options).await;
    rig.product_len = 200_000;
    rig.order(3).await;
    let filler = small.join("filler");
    fill(&filler);

    // The space that the node has reserved is used first.
    let mut rejected = None;
    for _ in 0..400 {
        let answer = rig.try_order().await.expect("an answer");
        if answer.status != 201 {
            rejected = Some(answer);
            break;
        }
    }
    let rejected = rejected.expect("a disk of 160 MB becomes full");
    assert_eq!(rejected.status, 507, "{rejected:?}");
    let problem: serde_json::Value = rejected.json().expect("a problem");
    assert_eq!(problem["code"], "storage-full", "{problem}");
    assert_eq!(problem["outcome"], "not-executed", "{problem}");
    rig.expect_all_orders().await;
    rig.expect_list().await;
    let again = rig.try_order().await.expect("an answer");
    assert_eq!(again.status, 507, "{again:?}");

    fs::remove_file(&filler).expect("removed");
    wait_until_accepted(&mut rig).await;
    rig.order(5).await;
    rig.server.kill().expect("the node is killed");
    rig.restart().await;
    rig.expect_all_orders().await;
    rig.expect_list().await;
}

/// btrfs never overwrites in place.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_of_btrfs_rejects_orders_and_stays_readable() {
    Box::pin(check_full_disk_without_preallocation("btrfs", BTRFS)).await;
}

/// ext2 cannot preallocate.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_of_ext2_rejects_orders_and_stays_readable() {
    Box::pin(check_full_disk_without_preallocation("ext2", E2FSPROGS)).await;
}

/// On a file system of this `kind`, the node can use only the space that its log has written in advance.
async fn check_full_disk_without_preallocation(kind: &str, tools: Program) {
    require_root().expect("root");
    let tools = tools.directory().expect("the tools of the file system");
    let dir = tempfile::tempdir().expect("a directory");
    let small = dir.path().join("small");
    fs::create_dir(&small).expect("made");
    let image = dir.path().join("image");
    let mounted = Mount::of(kind, &tools, &image, 400 << 20, &small).expect("a small file system");
    let options = options(&small.join("node1")).log(dir.path().join("node1.log"));
    let mut rig = Rig::start_with(dir, options.verbose()).await;
    rig.order(3).await;
    for number in 0..2 {
        fill(&small.join(format!("filler{number}")));
    }
    for round in 0..4 {
        if round > 0 {
            rig.server.kill().expect("the node is killed");
            rig.restart().await;
        }
        for _ in 0..5 {
            let answer = rig.try_order().await.expect("an answer");
            assert!([201, 507].contains(&answer.status.as_u16()), "{kind}: {answer:?}");
        }
        rig.expect_all_orders().await;
        rig.expect_list().await;
    }
    for number in 0..2 {
        fs::remove_file(small.join(format!("filler{number}"))).expect("removed");
    }
    wait_until_accepted(&mut rig).await;
    rig.server.kill().expect("the node is killed");
    rig.restart().await;
    rig.expect_all_orders().await;
    rig.server.kill().expect("the node is killed");
    drop(mounted);
}

/// Writes into a file until the disk is full.
fn fill(path: &std::path::Path) {
    let mut file = fs::File::create(path).expect("a file");
    for len in [1 << 16, 1] {
        while file.write_all(&vec![1; len]).is_ok() {}
    }
}

async fn wait_until_accepted(rig: &mut Rig) {
    let start = Instant::now();
    while rig.try_order().await.expect("an answer").status != 201 {
        assert!(
            start.elapsed() < Duration::from_secs(10),
            "orders still fail although there is space"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
