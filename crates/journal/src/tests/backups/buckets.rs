//! Backups in a store without a lock.

use catga_host::BoxFuture;
use catga_vocabulary::Timestamp;
use parking_lot::Mutex;

use super::bucket::Bucket;
use super::erasures::list_of;
use super::*;
use crate::conformance::check_objects;
use crate::{DirectoryObjects, Objects};

const HOUR: Duration = Duration::from_secs(3600);

impl Fixture {
    /// Adds an effect, lets `hours` pass, and makes a backup.
    pub(super) async fn back_up_after(&mut self, hours: u32, into: &Backups) -> Backup {
        self.append(10).await;
        self.host.step_wall(HOUR * hours);
        self.try_back_up(into.clone()).await.expect("a backup")
    }

    fn begin(&self, into: Backups) -> BoxFuture<'static, Result<Backup, BackupError>> {
        self.replica.backup(into, self.replica.applied().get())
    }

    /// Checks that all backups are intact, and returns their numbers.
    fn intact(&self, backups: &Backups) -> Vec<u64> {
        let reports = backups.verify(&self.files()).expect("backups");
        assert_eq!(reports.iter().find(|report| report.found.is_err()), None);
        backups.list(&self.files()).expect("backups").into_keys().collect()
    }
}

#[test]
fn stores_conform_unless_they_ignore_conditions() {
    catga_virtual_host::run(1, async |host| {
        assert_eq!(check_objects(&DirectoryObjects::new(host.files(), "/objects")).await, Ok(()));
        assert_eq!(check_objects(&Bucket::default()).await, Ok(()));
        let (bucket, backups) = Bucket::with_backups();
        bucket.state.lock().ignores_conditions = true;
        assert!(check_objects(&*bucket).await.is_err_and(|why| why.contains("item 3")));
        bucket.state.lock().objects.clear();
        let fixture = Fixture::new(1).await;
        for (into, why) in [(backups, "conditional writes"), ("s3://a:secret@b".into(), "`s3`")] {
            let error = fixture.try_back_up(into).await.expect_err(why).to_string();
            assert!(error.contains(why) && !error.contains("secret"), "{error}");
        }
    });
}

#[test]
fn restore_downloads_once_reports_progress_and_finds_corruption() {
    catga_virtual_host::run(1, async |host| {
        let mut fixture = Fixture::new(1).await;
        let (bucket, backups) = Bucket::with_backups();
        fixture.append(100_000).await;
        let backup = fixture.back_up_after(0, &backups).await;
        let files = host.files();
        let reports = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&reports);
        let backups = backups.on_progress(move |done, all| noted.lock().push((done, all)));
        check_restored_from(&backups, &files, Which::Latest, &fixture.entries).await;
        assert!(bucket.state.lock().read_bytes < backup.bytes * 3 / 2);
        assert_eq!(reports.lock().len() as u64, backup.pieces);
        assert_eq!(reports.lock().last(), Some(&(backup.bytes, backup.bytes)));

        let whole = backups.whole(&files, Which::Latest).expect("all pieces exist");
        bucket.state.lock().failures_left = 10;
        whole.restore(&files, "/patient".as_ref(), NEXT_LIFE).await.expect("it outlasts an outage");

        let names = bucket.list("pieces").expect("listed");
        let name = names.iter().find(|name| name.ends_with(".history")).expect("a segment");
        bucket.put(&format!("pieces/{name}"), "other".into()).await.expect("stored");
        let whole = backups.whole(&files, Which::Latest).expect("all pieces exist");
        let error = whole.restore(&files, "/data".as_ref(), NEXT_LIFE).await.expect_err("corrupt");
        assert!(error.to_string().contains(name), "{error}");
    });
}

#[test]
fn restore_outlasts_an_outage_at_each_of_its_first_reads() {
    catga_virtual_host::run(1, async |host| {
        let mut fixture = Fixture::new(1).await;
        let (bucket, backups) = Bucket::with_backups();
        fixture.back_up_after(0, &backups).await;
        let last = fixture.back_up_after(1, &backups.clone().with_erased(list_of(&["ann"]))).await;
        let requests_with = |outage_at| {
            let mut state = bucket.state.lock();
            state.requests = 0;
            state.outage_at = outage_at;
            drop(state);
            let whole = backups.whole(&host.files(), Which::Before(last.at)).expect("it is whole");
            assert!(whole.erased_people().expect("the list").ids().eq(["ann"]));
            bucket.state.lock().requests
        };
        let all = requests_with(None);
        for request in 1..=all {
            assert_eq!(requests_with(Some(request)), all + 3);
        }

        // A store that has never answered may have a wrong address.
        let (absent, backups) = Bucket::with_backups();
        absent.state.lock().failing = Some("");
        backups.whole(&host.files(), Which::Latest).expect_err("it is unavailable");
        assert_eq!(absent.state.lock().requests, 5);
    });
}

#[test]
fn backups_are_thinned_and_selected_with_few_requests() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let (bucket, manual) = Bucket::with_backups();
        let files = fixture.files();
        let thinned = manual.clone().thinned();
        // Backup N is made N and a half hours after a midnight.
        fixture.host.set_wall(Timestamp::from_millis(30_000 * 86_400_000 + 1_800_000));
        let mut made = vec![fixture.back_up_after(1, &manual).await];
        while made.len() < 80 {
            bucket.state.lock().requests = 0;
            fixture.host.step_wall(Duration::from_secs(1));
            made.push(fixture.back_up_after(1, &thinned).await);
        }
        let requests = || std::mem::take(&mut bucket.state.lock().requests);
        assert!(requests() <= 21);
        assert_eq!(manual.newest(&files).expect("read").as_ref(), made.last());
        assert_eq!(requests(), 2);
        for (before, expected) in [(70, 69), (40, 23)] {
            let whole = manual.whole(&files, Which::Before(made[before - 1].at)).expect("one");
            assert_eq!(whole.backup().number, expected);
            assert!(requests() <= 15);
        }
        let early = manual.whole(&files, Which::Before(made[0].at));
        assert!(matches!(early, Err(BackupError::NoBackupBefore { .. })));
        bucket.put("catalog", "corrupt".into()).await.expect("stored");
        check_restored_from(&manual, &files, Which::Before(made[50].at), &fixture.entries).await;
        let expected: Vec<u64> = [1, 23, 47].into_iter().chain(57..=80).collect();
        assert_eq!(fixture.intact(&manual), expected);
    });
}

#[test]
fn scheduled_backups_store_missing_and_refused_pieces_again() {
    catga_virtual_host::run(1, async |host| {
        let mut fixture = Fixture::new(1).await;
        let files = host.files();
        let bucket = Arc::new(DirectoryObjects::new(host.files(), "/bucket"));
        let backups = Backups::new("/bucket").in_objects(bucket.clone()).thinned();
        fixture.append(100_000).await;
        fixture.back_up_after(0, &backups).await;
        let names = bucket.list("pieces").expect("listed");
        let name = names.iter().find(|name| name.ends_with(".history")).expect("a segment");
        // One backup may find it in its turn.
        for _ in 0..3 {
            bucket.delete(&format!("pieces/{name}")).await.expect("deleted");
            fixture.back_up_after(1, &backups).await;
            backups.whole(&files, Which::Latest).expect("all pieces exist");
        }
        let refusal = Fault::of(Call::Read).every().os_error(13);
        host.disk().fail(refusal.on(|path| path.starts_with("/bucket/pieces")));
        let backup = fixture.back_up_after(0, &backups).await;
        assert_eq!(backup.new_pieces, backup.pieces);
    });
}

#[test]
fn pieces_outlive_their_manifest_by_a_day() {
    catga_virtual_host::run(1, async |host| {
        let mut fixture = Fixture::new(1).await;
        let (_, backups) = Bucket::with_backups();
        let files = host.files();
        let backups = backups.keep(1);
        fixture.back_up_after(0, &backups).await;
        let running = backups.whole(&files, Which::Latest).expect("it is whole");
        // Seals the growing segment, whose pieces the later backups would share.
        fixture.commit(20).await;
        fixture.back_up_after(100, &backups).await;
        fixture.back_up_after(23, &backups).await;
        running.restore(&files, "/early".as_ref(), NEXT_LIFE).await.expect("its pieces are kept");
        fixture.back_up_after(12, &backups).await;
        running.restore(&files, "/late".as_ref(), NEXT_LIFE).await.expect_err("they are deleted");
        assert_eq!(fixture.intact(&backups), [4]);
    });
}

/// With `keep(1)`, the number of the stalled backup is free again, and its pieces are deleted.
#[test]
fn stalled_backup_starts_over_after_others_have_overtaken_it() {
    for (part, keep) in [(".backup", 9), (".backup", 1), ("pieces/", 1), ("probe", 1)] {
        catga_virtual_host::run(1, async |_| {
            let mut fixture = Fixture::new(1).await;
            let (bucket, backups) = Bucket::with_backups();
            fixture.back_up_after(0, &backups).await;
            fixture.append(10).await;
            let slow = fixture.begin(backups.clone());
            let others = Box::pin(async {
                for _ in 0..4 {
                    fixture.back_up_after(25, &backups.clone().keep(keep)).await;
                }
            });
            let late = bucket.stalling(part, slow, others).await.expect("a backup");
            assert_eq!((late.number, late.position.offset), (6, fixture.replica.applied().get()));
            assert_eq!(fixture.intact(&backups).len(), keep.min(5) + 1);
            check_restored_from(&backups, &fixture.files(), Which::Latest, &fixture.entries).await;
        });
    }
}

#[test]
fn lost_answers_and_outages_harm_no_backup() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let (bucket, backups) = Bucket::with_backups();
        bucket.state.lock().loses_answers = true;
        assert_eq!(fixture.back_up_after(0, &backups).await.number, 1);
        fixture.append(10).await;
        for failing in ["", "pieces/", "00000001", "00000002", "catalog"] {
            bucket.state.lock().failing = Some(failing);
            fixture.try_back_up(backups.clone().keep(1)).await.expect_err(failing);
        }
        bucket.state.lock().failing = None;
        fixture.back_up_after(0, &backups).await;
        assert_eq!(fixture.intact(&backups), [1, 2]);
    });
}

#[test]
fn racing_writers_lose_no_erased_person() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let (bucket, backups) = Bucket::with_backups();
        let with = |id| backups.clone().with_erased(list_of(&[id]));
        fixture.back_up_after(0, &backups).await;
        fixture.back_up_after(0, &with("ann")).await;
        let slow = fixture.begin(with("bob"));
        let other = Box::pin(async { drop(fixture.back_up_after(0, &with("cid")).await) });
        bucket.stalling("erased/", slow, other).await.expect("a backup");
        let first = || backups.whole(&fixture.files(), Which::Number(1));
        let erased = first().and_then(|whole| whole.erased_people()).expect("the list");
        assert!(erased.ids().eq(["ann", "bob", "cid"]), "{erased:?}");

        let name = format!("erased/{}", bucket.list("erased").expect("one list").concat());
        bucket.state.lock().failing = Some("erased/");
        assert!(first().is_err());
        bucket.state.lock().failing = None;
        bucket.put(&name, "corrupt".into()).await.expect("stored");
        assert!(first().is_err());
        bucket.delete(&name).await.expect("deleted");
        assert!(matches!(first(), Err(BackupError::ErasuresMissing { .. })));
    });
}

#[test]
fn unreadable_manifest_keeps_all_pieces_and_degrades_the_replica() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let (bucket, backups) = Bucket::with_backups();
        fixture.back_up_after(0, &backups).await;
        let intact = bucket.get("00000001.backup", None).expect("the manifest");
        bucket.put("00000001.backup", "corrupt".into()).await.expect("stored");
        for _ in 0..8 {
            fixture.back_up_after(6, &backups).await;
        }
        assert!(fixture.replica.degraded().is_some_and(|why| why.contains("00000001.backup")));
        bucket.put("00000001.backup", intact).await.expect("stored");
        assert_eq!(fixture.intact(&backups).len(), 9);
    });
}
