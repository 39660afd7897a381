//! A journal repeats the erasures that its backups list for it, and those of no other service.

use catga::Builder;

use super::*;

fn shop(backups: &Path) -> Builder {
    let service = |n: &mut catga::Wiring| Customers { names: n.projection(), people: n.people() };
    let builder = Catga::builder().personal_data(RootKeys::parse(OLD).expect("a key"));
    builder.service(service).backup_every(Duration::from_hours(24), backups)
}

async fn names(node: &Node) -> Vec<Option<String>> {
    node.ask(GetNames {}).await.expect("the names")
}

#[tokio::test]
async fn an_older_disk_repeats_the_later_erasures_and_is_held() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let [data, older, backups] = ["data", "older", "backups"].map(|it| temp.path().join(it));
    let node = start(&data, OLD).await?;
    rename(&node, 1, "Ann").await.expect("renamed");
    rename(&node, 2, "Bob").await.expect("renamed");
    node.backup(&*backups).await?;
    node.shutdown().await;
    copy_dir(&data, &older);
    // No backup has the erasure.
    let node = start(&data, OLD).await?;
    node.list_erasures_in(&backups);
    node.people().erase(&1_u64, "a letter").await?;
    node.shutdown().await;

    let node = shop(&backups).data_dir(&*older).start().await?;
    assert_eq!(names(&node).await, [None, Some("Bob".to_owned())]);
    assert!(node.health().degraded.concat().contains("it lacked erasures"), "{:?}", node.health());

    // It may be a copy, so neither its backups nor its erasures reach the original.
    node.people().erase(&2_u64, "a trial").await?;
    node.shutdown().await;
    let node = shop(&backups).data_dir(&*data).start().await?;
    assert_eq!(names(&node).await, [None, Some("Bob".to_owned())]);
    node.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn services_in_one_directory_keep_their_own_people() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let backups = temp.path().join("backups");
    let mut numbers = Vec::new();
    for (dir, erased) in [("shop", 1_u64), ("ledger", 2)] {
        let node = start(&temp.path().join(dir), OLD).await?;
        rename(&node, 1, "Ann").await.expect("renamed");
        rename(&node, 2, "Bob").await.expect("renamed");
        numbers.push(node.backup(&*backups).await?.number);
        node.people().erase(&erased, "a letter").await?;
        node.backup(&*backups).await?;
        node.shutdown().await;
    }
    for (number, erased) in numbers.into_iter().zip(["1", "2"]) {
        let into = temp.path().join(erased);
        let restored = restore(&backups, Which::Number(number), into, "node1").await?;
        assert_eq!(restored.erased_people, [erased]);
    }
    let node = shop(&backups).data_dir(temp.path().join("shop")).start().await?;
    assert_eq!(names(&node).await, [None, Some("Bob".to_owned())]);
    node.shutdown().await;
    Ok(())
}

/// `GOLDEN_DECISIONS=DIR` writes the directory.
#[tokio::test]
async fn stored_backups_keep_their_origins_and_decisions() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let written = temp.path().join("written");
    let backups = written.join("backups");
    for (dir, erased) in [(temp.path().join("other"), 2_u64), (written.join("replaced"), 1)] {
        let data = DataDir::new(dir).segment_bytes(4096);
        let builder = Catga::builder().personal_data(RootKeys::parse(OLD)?).name("node1");
        let builder = builder.service(|n| Customers { names: n.projection(), people: n.people() });
        let node = builder.data_dir(data).start().await?;
        rename(&node, erased, "Ann").await.expect("renamed");
        node.people().erase(&erased, "a letter").await?;
        node.backup(&*backups).await?;
        node.shutdown().await;
    }
    restore(&backups, Which::Latest, temp.path().join("successor"), "node1").await?;
    let successor = shop(&backups).name("node1").found_anyway();
    let successor = successor.data_dir(temp.path().join("successor")).start().await?;
    successor.resume_restored().await?;
    successor.backup(&*backups).await?;
    successor.shutdown().await;
    if let Some(golden) = std::env::var_os("GOLDEN_DECISIONS") {
        let _ = fs::remove_dir_all(written.join("replaced/reserve"));
        let _ = fs::remove_file(written.join("replaced/reserve"));
        copy_dir(&written, golden.as_ref());
    }

    let golden = temp.path().join("golden");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/decisions"), &golden);
    for dir in [written, golden] {
        let backups = dir.join("backups");
        let replaced = shop(&backups).name("node1").found_anyway().data_dir(dir.join("replaced"));
        let why = replaced.start().await.expect_err("it has a successor").to_string();
        assert!(why.contains("has replaced this one") && why.contains("is ignored"), "{why}");
        let restored = restore(&backups, Which::Latest, dir.join("restored"), "node1").await?;
        assert_eq!(restored.erased_people, ["1"]);
    }
    Ok(())
}
