//! The list of erased people beside the backups.

use super::*;
use crate::ErasedPeople;

pub(super) fn list_of(ids: &[&str]) -> ErasedPeople {
    let mut list = ErasedPeople::default();
    list.extend(ids.iter().map(|id| (*id).to_owned()), (7, Offset(1)));
    list
}

#[test]
fn missing_or_outdated_list_is_reported_and_stops_the_restore_of_earlier_backups() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        let files = fixture.files();
        let dir = Path::new(DIR);
        let with_both = || Backups::new(DIR).with_erased(list_of(&["ann", "bob"]));
        let whole = |number| Backups::new(DIR).whole(&files, Which::Number(number)).map(drop);
        let check = |what: &str| {
            let faults = fixture.faults();
            assert!(faults.len() == 1 && faults[0].path.ends_with("erased-people"), "{faults:?}");
            assert!(faults[0].found.as_ref().is_err_and(|why| why.contains(what)), "{faults:?}");
            let rejected = whole(1).expect_err("it has their keys");
            assert!(
                matches!(rejected, BackupError::ErasuresMissing { later: 2, .. }),
                "{rejected}"
            );
            whole(2).expect("it has the erasures");
        };
        fixture.back_up().await;
        fixture.try_back_up(with_both()).await.expect("a backup");
        ErasedPeople::remove(&*files, dir).expect("removed");
        check("is missing");
        list_of(&["ann"]).write(&*files, dir).await.expect("written");
        check("is incomplete");
        fixture.try_back_up(with_both()).await.expect("a backup");
        assert_eq!(fixture.faults(), []);
        whole(1).expect("the list is complete again");
    });
}
