//! What a bucket with many backups costs in requests.

use catga_vocabulary::Timestamp;

use super::bucket::Bucket;
use super::*;

/// The number of requests since the last call.
fn requests(bucket: &Bucket) -> usize {
    std::mem::take(&mut bucket.state.lock().requests)
}

#[test]
fn list_reads_only_the_manifests_that_it_shows_and_outlasts_an_outage() {
    catga_virtual_host::run(1, async |host| {
        let fixture = Fixture::new(1).await;
        let (bucket, backups) = Bucket::with_backups();
        for _ in 0..20 {
            fixture.try_back_up(backups.clone()).await.expect("a backup");
        }
        requests(&bucket);
        let (newest, older) = backups.list_newest(&host.files(), 3).expect("backups");
        assert!(newest.into_keys().eq(18..=20));
        assert_eq!(older, 17);
        assert_eq!(requests(&bucket), 2 + 3);

        bucket.state.lock().outage_at = Some(10);
        let (all, _) = backups.list_newest(&host.files(), usize::MAX).expect("it retries");
        assert!(all.into_values().flatten().map(|backup| backup.number).eq(1..=20));
    });
}

#[test]
fn scheduled_backup_needs_no_more_requests_beside_many_others() {
    catga_virtual_host::run(1, async |host| {
        let fixture = Fixture::new(1).await;
        // No sweep is due in the hours after a midnight.
        fixture.host.set_wall(Timestamp::from_millis(30_000 * 86_400_000));
        let (bucket, backups) = Bucket::with_backups();
        let backups = backups.thinned().keep_for(Duration::from_hours(24 * 365));
        let mut counts = Vec::new();
        for _ in 0..80 {
            backups.newest(&host.files()).expect("readable");
            fixture.try_back_up(backups.clone()).await.expect("a backup");
            counts.push(requests(&bucket));
        }
        assert!(counts[79] <= counts[2], "{counts:?}");
    });
}

#[test]
fn verification_reads_each_file_once_and_outlasts_an_outage() {
    catga_virtual_host::run(1, async |host| {
        let mut fixture = Fixture::new(1).await;
        let (bucket, backups) = Bucket::with_backups();
        let first = fixture.back_up_after(0, &backups).await;
        fixture.try_back_up(backups.clone()).await.expect("a backup that shares all its files");
        fixture.back_up_after(0, &backups).await;
        requests(&bucket);
        let reports = backups.verify(&host.files()).expect("backups");
        // It also lists the top twice, and the pieces once.
        let needed = reports.len() + 3;
        assert_eq!(requests(&bucket), needed);
        for request in 1..=needed {
            bucket.state.lock().outage_at = Some(request);
            assert_eq!(backups.verify(&host.files()).expect("it retries"), reports);
            requests(&bucket);
        }
        let of_first = backups.verify_one(&host.files(), Which::Number(1)).expect("it exists");
        assert_eq!(of_first.len() as u64, 1 + first.pieces);
    });
}
