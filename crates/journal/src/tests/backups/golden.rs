//! A bucket that every later build must restore. `GOLDEN_BUCKET=DIR` writes one.

use catga_host::Disk;

use super::erasures::list_of;
use super::*;
use crate::DirectoryObjects;
use crate::storage::objects::memory_file;

fn bucket_in(dir: &Path) -> Backups {
    Backups::new("s3://golden").in_objects(Arc::new(DirectoryObjects::new(Arc::new(Disk), dir)))
}

async fn write(dir: &Path) {
    let mut fixture = Fixture::new(1).await;
    let backups = bucket_in(dir).attach("view", memory_file("a view".into()));
    let backups = backups.lacking(vec!["sales".to_owned()]).thinned().keep(3);
    for id in ["ann", "bob", "cid", "dan"] {
        fixture.back_up_after(12, &backups.clone().with_erased(list_of(&[id]))).await;
    }
}

#[test]
fn golden_bucket_restores_also_as_a_directory() {
    catga_virtual_host::run(1, async |host| {
        let mut dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/bucket");
        if let Some(new) = std::env::var_os("GOLDEN_BUCKET") {
            dir = new.into();
            Box::pin(write(&dir)).await;
        }
        let disk: Arc<dyn Files> = Arc::new(Disk);
        let files = host.files();
        for (backups, into) in [(bucket_in(&dir), "/one"), (Backups::new(&dir), "/other")] {
            assert!(backups.verify(&disk).expect("backups").iter().all(|it| it.found.is_ok()));
            let newest = backups.newest(&disk).expect("read").expect("a backup");
            let whole = backups.whole(&disk, Which::Before(newest.at)).expect("it is whole");
            assert!(whole.backup().number == 3 && whole.backup().lacking == ["sales"]);
            assert!(whole.erased_people().expect("read").ids().eq(["ann", "bob", "cid", "dan"]));
            let (into, view) = (Path::new(into), Path::new(into).join("view"));
            whole.restore(&files, into, NEXT_LIFE).await.expect("restored");
            assert!(verify_history(&files, into).iter().all(|it| it.found.is_ok()));
            whole.restore_attached("view", &*files, &view).await.expect("restored");
            assert_eq!(host.disk().contents(&view).expect("there"), b"a view");
        }
    });
}

/// `GOLDEN_STAMPS=DIR` writes the directory.
#[test]
fn golden_stamps_match_their_journal() {
    catga_virtual_host::run(1, async |host| {
        let mut dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/stamps");
        let disk: Arc<dyn Files> = Arc::new(Disk);
        if let Some(new) = std::env::var_os("GOLDEN_STAMPS") {
            dir = new.into();
            let fixture = Fixture::new(1).await;
            let list = bucket_in(&dir).erased_updated(&disk, &*fixture.replica).await;
            let into = bucket_in(&dir).with_erased(list.expect("a list"));
            fixture.try_back_up(into).await.expect("a backup");
        }
        let whole = bucket_in(&dir).whole(&disk, Which::Latest).expect("it is whole");
        whole.restore(&host.files(), "/data".as_ref(), 7).await.expect("restored");
        let journal = open(&host, 7).await.expect("it opens");
        let backup = whole.backup();
        assert!(backup.stamp.is_some());
        assert_eq!(journal.stamp(backup.position.offset), Ok(backup.stamp));
        let list = whole.erased_people().expect("read").checked(&*journal).await.expect("read");
        assert_eq!(list.upto(7), backup.position.offset);
    });
}
