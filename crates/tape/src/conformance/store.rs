use bytes::Bytes;
use catga_host::BoxFuture;
use futures_util::future::join_all;

use super::Subject;
use super::subject::{ends, expect, wait_until_answering, write};
use crate::{Pointer, StoreError};

const RACERS: usize = 4;

/// Checks the contract of [`Store`](crate::Store).
///
/// # Panics
/// At the first violation, with the number of the rule.
pub async fn store_suite(subject: &Subject) {
    let checks: [(&str, BoxFuture<'_, ()>); 6] = [
        ("store 1", Box::pin(store_1_one_of_racing_swaps_succeeds(subject))),
        ("store 2", Box::pin(store_2_the_pointer_is_that_of_the_last_swap(subject))),
        ("store 3", Box::pin(store_3_only_create_makes_a_tape(subject))),
        ("store 3", Box::pin(store_3_racing_clients_create_one_tape(subject))),
        ("store 3", Box::pin(store_3_incarnations_and_applications_are_separate(subject))),
        ("store 4", Box::pin(store_4_a_store_names_its_application(subject))),
    ];
    for (rule, check) in checks {
        subject.run(rule, check).await;
    }
}

async fn store_1_one_of_racing_swaps_succeeds(subject: &Subject) {
    let app = subject.new_app();
    let stores = join_all((0..RACERS).map(|_| subject.connect(&app))).await;
    for revision in 0..10 {
        let value = |racer: usize| Bytes::from(format!("{racer} after {revision}"));
        let racers = stores.iter().enumerate();
        let swaps = racers.map(|(racer, store)| store.swap_pointer(revision, value(racer)));
        let results = join_all(swaps).await;
        let lost = results.iter().filter(|result| **result == Ok(false)).count();
        let winner = results.iter().position(|result| *result == Ok(true));
        let Some(winner) = winner else {
            panic!("store 1: no winner for the revision {revision}: {results:?}")
        };
        assert_eq!(lost, RACERS - 1, "store 1: the race for the revision {revision}: {results:?}");
        let expected = Pointer { revision: revision + 1, value: value(winner) };
        assert_eq!(stores[0].pointer().await, Ok(Some(expected)), "store 2: the winner's value");
    }
}

async fn store_2_the_pointer_is_that_of_the_last_swap(subject: &Subject) {
    let app = subject.new_app();
    let store = subject.connect(&app).await;
    let other = subject.connect(&app).await;
    let wrong = Bytes::from_static(b"wrong");
    assert_eq!(store.pointer().await, Ok(None), "store 2: a new application has no pointer");
    assert_eq!(store.swap_pointer(1, wrong.clone()).await, Ok(false), "store 1: no revision 1");
    assert_eq!(other.pointer().await, Ok(None), "store 2: a failed swap sets no pointer");
    for (revision, value) in (0..).zip([Bytes::from_iter(0..=u8::MAX), "second".into()]) {
        let swapped = store.swap_pointer(revision, value.clone()).await;
        assert_eq!(swapped, Ok(true), "store 1: the revision is {revision}");
        for stale in [0, revision, revision + 2] {
            let swapped = other.swap_pointer(stale, wrong.clone()).await;
            assert_eq!(swapped, Ok(false), "store 1: the revision is not {stale}");
        }
        let expected = Pointer { revision: revision + 1, value };
        assert_eq!(other.pointer().await, Ok(Some(expected)), "store 2: the last swap");
    }
}

async fn store_3_only_create_makes_a_tape(subject: &Subject) {
    let store = subject.connect(&subject.new_app()).await;
    let is_missing = async |incarnation| {
        let opened = store.open(incarnation).await;
        let is_missing = matches!(opened, Err(StoreError::Missing(_)));
        assert!(is_missing, "store 3: the tape {incarnation} does not exist: {opened:?}");
    };
    is_missing(1).await;
    is_missing(1).await;
    store.create(1).await.expect("a tape is created");
    is_missing(2).await;
    let tape = store.open(1).await.expect("store 3: an empty tape exists");
    wait_until_answering(&*tape).await;
    write(&*tape, 1, 2).await;
    let again = store.create(1).await.expect("store 3: an existing tape is opened");
    expect(&mut again.read(0), 1, 2).await;
    assert_eq!(store.pointer().await, Ok(None), "store 2: a new tape sets no pointer");
}

async fn store_3_racing_clients_create_one_tape(subject: &Subject) {
    let app = subject.new_app();
    let stores = join_all((0..RACERS).map(|_| subject.connect(&app))).await;
    let tapes = join_all(stores.iter().map(|store| store.create(1))).await;
    for (place, tape) in (1..).zip(tapes) {
        let tape = tape.expect("store 3: each of the racing clients gets the tape");
        wait_until_answering(&*tape).await;
        write(&*tape, place, place).await;
    }
}

async fn store_3_incarnations_and_applications_are_separate(subject: &Subject) {
    let app = subject.new_app();
    let store = subject.connect(&app).await;
    let other = subject.connect(&format!("{app}x")).await;
    assert_eq!(store.swap_pointer(0, "value".into()).await, Ok(true), "store 1: the first swap");
    assert_eq!(other.pointer().await, Ok(None), "store 2: the pointer of another application");
    for (store, incarnation) in [(&store, 7), (&store, u64::MAX), (&other, 7)] {
        let tape = store.create(incarnation).await.expect("a tape is created");
        assert_eq!(ends(&*tape).await, (1, 0), "store 3: the tape {incarnation} of {store} is new");
        wait_until_answering(&*tape).await;
        write(&*tape, 1, 1).await;
    }
}

async fn store_4_a_store_names_its_application(subject: &Subject) {
    let app = subject.new_app();
    let shown = subject.connect(&app).await.to_string();
    assert!(shown.contains(&app), "store 4: `{shown}` does not name {app}");
}
