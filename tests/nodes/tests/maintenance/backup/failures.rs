//! Backups and restores that fail or are interrupted.

use super::*;

#[test]
fn invalid_restore_fails_before_it_writes() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let node = cluster.start_alone(0, shop()).await.expect("it starts");
        order(&node, "alice").await;
        let none = restore(&cluster, 0).await.expect_err("there is none").to_string();
        assert!(none.contains("/backups"), "{none}");
        let wrong = node.backup("/data").await.expect_err("it is a node's");
        assert!(matches!(wrong, BackupError::NotBackups { .. }), "{wrong}");
        node.backup(BACKUPS).await.expect("a backup");

        let host: Arc<dyn Host> = cluster.host(0).clone();
        let disk = cluster.host(0).disk();
        let into = async |which, dir: &str| restore_on(&host, BACKUPS, which, dir, "node1").await;
        let refused =
            into(Which::Number(7), RESTORED).await.expect_err("there is none").to_string();
        assert!(refused.contains("no backup `7`") && refused.contains("there are 1"), "{refused}");
        for name in ["", " ", "node\n1"] {
            let refused = restore_on(&host, BACKUPS, Which::Latest, RESTORED, name).await;
            let refused = refused.expect_err("it is no name").to_string();
            assert!(refused.contains(&format!("invalid node name {name:?}")), "{refused}");
        }
        let refused = into(Which::Latest, "/data").await.expect_err("it is used").to_string();
        assert!(refused.contains("/data contains") && refused.contains("empty"), "{refused}");
        let is_piece = |path: &&std::path::PathBuf| path.starts_with("/backups/pieces");
        let pieces = disk.paths();
        let pieces: Vec<_> = pieces.iter().filter(is_piece).collect();
        disk.flip_bit(pieces[0], 100).expect("there");
        let refused = into(Which::Latest, RESTORED).await.expect_err("damaged").to_string();
        assert!(refused.contains("nothing was restored"), "{refused}");
        assert!(refused.contains(&pieces[0].display().to_string()), "{refused}");
        assert!(!disk.paths().iter().any(|path| path.starts_with(RESTORED)));
        disk.flip_bit(pieces[0], 100).expect("there");
        into(Which::Latest, RESTORED).await.expect("restored");
        let refused = into(Which::Latest, RESTORED).await.expect_err("it is there").to_string();
        assert!(refused.contains("/restored contains"), "{refused}");
    });
}

#[test]
fn node_does_not_start_after_an_interrupted_restore() {
    let (mut refused, mut done) = (0, 0);
    for stop in 0..80 {
        catga_testkit::run(1, async |test| {
            let cluster = TestCluster::on_raft(&test, 1, 1);
            let node = cluster.start_alone(0, shop()).await.expect("it starts");
            order(&node, "alice").await;
            node.backup(BACKUPS).await.expect("a backup");
            assert!(node.shutdown().await);
            let host = cluster.host(0).clone();
            let end = async {
                tokio::time::sleep(ms(stop)).await;
                host.power_cut().await;
            };
            let (restored, ()) = futures_util::join!(restore(&cluster, 0), end);
            host.power_on();
            match try_start_restored(&host).await {
                Ok(node) => {
                    // The directory was empty, or the restore had completed.
                    let held = count(&node, "alice").await;
                    assert!(held == 1 || restored.is_err(), "after {stop} ms");
                    done += held;
                }
                Err(error) => {
                    assert!(restored.is_err(), "after {stop} ms: {error}");
                    let why = error.to_string();
                    assert!(why.contains("was interrupted") && why.contains("again"), "{why}");
                    let again = restore(&cluster, 0).await;
                    assert!(again.is_ok(), "after {stop} ms: {again:?}");
                    assert_eq!(count(&start_restored(&host).await, "alice").await, 1);
                    refused += 1;
                }
            }
        });
    }
    assert!(refused > 5 && done > 5, "{refused}, {done}");
}

#[test]
fn repeated_restore_removes_only_the_files_of_the_failed_one() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let node = cluster.start_alone(0, shop()).await.expect("it starts");
        order(&node, "alice").await;
        node.backup(BACKUPS).await.expect("a backup");
        order(&node, "alice").await;
        node.backup(BACKUPS).await.expect("a backup");
        assert!(node.shutdown().await);
        let host: Arc<dyn Host> = cluster.host(0).clone();
        let files = host.files();
        let disk = cluster.host(0).disk();
        let others = ["lost+found/#12", "notes.txt", "log/app.log", "journal/notes.txt"];
        let others = others.map(|other| Path::new(RESTORED).join(other));
        for other in &others {
            files.create_dir(other.parent().expect("a parent")).await.expect("made");
            files.open(other, Open::Create).expect("a file");
        }
        // It fails at its last step, so that all its files exist.
        disk.fail(Fault::of(Call::Remove).on(|path| path.ends_with("restoring")).every());
        restore(&cluster, 0).await.expect_err("the marker stays");
        disk.heal();

        let running = files.lock(Path::new("/restored/lock")).expect("it is free");
        let before = disk.paths();
        let refused = restore(&cluster, 0).await.expect_err("it is locked").to_string();
        assert!(refused.contains("such as another restore"), "{refused}");
        assert_eq!(disk.paths(), before);
        drop(running);

        // The checkpoint of the newer backup must not outlive this restore.
        restore_on(&host, BACKUPS, Which::Number(1), RESTORED, name(0)).await.expect("restored");
        assert!(others.iter().all(|other| disk.contents(other).is_ok()));
        let node = start_restored(cluster.host(0)).await;
        assert_eq!(count(&node, "alice").await, 1);
        assert!(node.shutdown().await);

        // As if the files of a node had been copied into the directory of a failed restore.
        files.open(Path::new("/restored/restoring"), Open::Create).expect("a file");
        let before = disk.paths();
        let refused = restore(&cluster, 0).await.expect_err("a node has run").to_string();
        assert!(refused.contains("is data of a node"), "{refused}");
        assert_eq!(disk.paths(), before);
    });
}

/// The restore was interrupted before it removed its marker; then the disk fails.
#[test]
fn node_does_not_start_if_the_restore_marker_is_unreadable() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let node = cluster.start_alone(0, shop()).await.expect("it starts");
        order(&node, "alice").await;
        node.backup(BACKUPS).await.expect("a backup");
        assert!(node.shutdown().await);
        restore(&cluster, 0).await.expect("restored");
        let host = cluster.host(0).clone();
        let (files, disk) = (host.files(), host.disk());
        let marker = Path::new(RESTORED).join("restoring");
        files.open(&marker, Open::Create).expect("a file");
        let why = async || try_start_restored(&host).await.expect_err("refused").to_string();

        let failing = Fault::of(Call::Open).on(|path| path.ends_with("restoring"));
        disk.fail(failing.every());
        let said = why().await;
        assert!(said.contains("/restored cannot be used: simulated fault"), "{said}");
        disk.heal();
        let said = why().await;
        assert!(said.contains("was interrupted"), "{said}");
        files.remove(&marker).expect("it is there");
        assert_eq!(count(&start_restored(&host).await, "alice").await, 1);
    });
}

/// Returns the values of the metrics about backups.
fn counted(node: &Node) -> Vec<String> {
    let text = node.metrics_text();
    let about = text.lines().filter(|line| line.starts_with("catga_") && line.contains("backup"));
    about.map(ToOwned::to_owned).collect()
}

#[test]
fn metrics_show_the_last_backup_and_failures() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 1);
        let node = cluster.start_alone(0, shop()).await.expect("it starts");
        let host = cluster.host(0);
        let last = || format!("catga_last_backup_timestamp_seconds {}", host.wall_ms() / 1000);
        order(&node, "alice").await;
        assert_eq!(counted(&node), ["catga_backups_failed_total 0"]);
        node.backup("/data").await.expect_err("it is a node's");
        assert_eq!(counted(&node), ["catga_backups_failed_total 1"]);
        node.backup(BACKUPS).await.expect("a backup");
        let first = last();
        assert_eq!(counted(&node), ["catga_backups_failed_total 1", &first]);

        // The caller is cancelled before the backup completes or fails.
        let ask = async |dir: &'static str| {
            tokio::time::sleep(ms(5000)).await;
            let before = counted(&node);
            let gone = tokio::time::timeout(ms(1), node.backup(dir)).await;
            assert!(gone.is_err() && counted(&node) == before, "{gone:?}");
            wait_until("it is counted", || counted(&node) != before).await;
        };
        ask(BACKUPS).await;
        assert_eq!(counted(&node), ["catga_backups_failed_total 1", &last()]);
        let second = last();
        assert_ne!(first, second);
        ask("/data").await;
        assert_eq!(counted(&node), ["catga_backups_failed_total 2", &second]);
    });
}

#[test]
fn backup_without_quorum_fails() {
    catga_testkit::run(1, async |test| {
        let cluster = TestCluster::on_raft(&test, 1, 3);
        let nodes = cluster.start_all(|_| shop()).await;
        for number in 1..3 {
            cluster.power_cut(number).await;
        }
        let failed = nodes[0].backup(BACKUPS).await.expect_err("no quorum");
        assert!(matches!(failed, BackupError::Journal(_)), "{failed}");
        assert_eq!(counted(&nodes[0]), ["catga_backups_failed_total 1"]);
    });
}

#[test]
fn backup_of_an_in_memory_node_fails() {
    catga_testkit::run(1, async |_| {
        let node = catga_tests::shop::start().await;
        let refused = node.backup(BACKUPS).await.expect_err("it has no disk");
        assert!(matches!(refused, BackupError::NoDisk), "{refused}");
    });
}
