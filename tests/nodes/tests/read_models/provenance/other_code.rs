//! Releases that change a projection without a new version.

use catga_testkit::disk;

use super::*;

/// Releases of one projection, none of which raises the version.
macro_rules! coins {
    ($($name:ident { $($folds:tt)* })*) => {$(
        #[derive(Default, Serialize, Deserialize)]
        struct $name(u64);

        #[projection(name = "coins")]
        impl $name { $($folds)* }
    )*};
}

coins! {
    Once { fn filled(&mut self, _event: &Filled) { self.0 += 1; } }
    Twice { fn filled(&mut self, _event: &Filled) { self.0 += 2; } }
    WithLosses {
        fn filled(&mut self, _event: &Filled) { self.0 += 1; }
        fn lost(&mut self, _event: &Lost) { self.0 += 100; }
    }
    WithCarried {
        fn filled(&mut self, _event: &Filled) { self.0 += 1; }
        fn carried(&mut self, _event: &Carried) { self.0 += 100; }
    }
    TwiceWithLosses {
        fn filled(&mut self, _event: &Filled) { self.0 += 2; }
        fn lost(&mut self, _event: &Lost) { self.0 += 100; }
    }
    Swapped {
        fn filled(&mut self, _event: &Filled) { self.0 += 100; }
        fn carried(&mut self, _event: &Carried) { self.0 += 1; }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Open(BTreeMap<u32, u32>);

#[projection(name = "open", needs_forgotten = false)]
impl Open {
    fn filled(&mut self, event: &Filled) {
        *self.0.entry(event.purse).or_default() += 1;
    }

    fn lost(&mut self, event: &Lost) {
        self.0.remove(&event.purse);
    }
}

#[test]
fn changed_folds_rebuild_a_projection_unless_that_would_lose_forgotten_events() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<Twice>(&host, &[], |it| it.0).await, (6, vec![]));
        assert_eq!(release::<Once>(&host, &[Fill(1), End], |it| it.0).await, (3, vec![]));
        for why in [refusal::<Twice>(&host).await, refusal::<WithLosses>(&host).await] {
            assert!(why.contains("its folds have changed") && why.contains("`accept = "), "{why}");
        }
        assert_eq!(release::<Once>(&host, &[], |it| it.0).await, (4, vec![]));
        assert_eq!(release::<Open>(&host, &[], |it| it.0.len() as u64).await, (0, vec![]));
    });
}

#[test]
fn a_fold_that_changes_beside_a_new_one_rebuilds_a_projection() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<TwiceWithLosses>(&host, &[], |it| it.0).await, (6, vec![]));
    });
}

/// [`Once`] with another `Default`.
#[derive(Serialize, Deserialize)]
struct FromTen(u64);

impl Default for FromTen {
    fn default() -> Self {
        Self(10)
    }
}

#[projection(name = "coins")]
impl FromTen {
    fn filled(&mut self, _event: &Filled) {
        self.0 += 1;
    }
}

#[test]
fn another_default_rebuilds_a_projection() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<FromTen>(&host, &[], |it| it.0).await, (13, vec![]));
    });
}

/// Releases that differ only in the upcast of `Filled`.
macro_rules! upcasts {
    ($($release:ident $cents:literal)*) => {$(
        mod $release {
            use catga::prelude::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "purse.filled", version = 2, stream = super::Purse, key = purse, past = Former)]
            struct Filled { purse: u32, cents: u64 }

            #[derive(catga::Past, Deserialize)]
            #[past(name = "purse.filled", version = 1)]
            struct Former { purse: u32 }

            impl From<Former> for Filled {
                fn from(Former { purse }: Former) -> Self {
                    Self { purse, cents: $cents }
                }
            }

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Cents(pub(super) u64);

            #[projection(name = "cents")]
            impl Cents {
                fn filled(&mut self, event: &Filled) { self.0 += event.cents; }
            }
        }
    )*};
}

upcasts!(mistaken 1 corrected 100);

#[test]
fn another_upcast_rebuilds_a_projection() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(5)], |it| it.0).await;
        host.set_build_id(1);
        assert_eq!(release::<mistaken::Cents>(&host, &[], |it| it.0).await, (5, vec![]));
        host.set_build_id(2);
        assert_eq!(release::<corrected::Cents>(&host, &[], |it| it.0).await, (500, vec![]));
    });
}

/// [`Once`] in other words.
#[derive(Default, Serialize, Deserialize)]
struct Accepted(u64);

#[projection(name = "coins", accept = "7b1b5ddd")]
impl Accepted {
    fn filled(&mut self, _event: &Filled) {
        self.0 = self.0.saturating_add(1);
    }
}

#[test]
fn a_program_accepts_one_doubt_by_its_id() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3), End], |it| it.0).await;
        assert_eq!(release::<Accepted>(&host, &[], |it| it.0).await, (3, vec![]));
        assert!(refusal::<Twice>(&host).await.contains("its folds have changed"));
    });
}

#[test]
fn folds_whose_bodies_are_swapped_rebuild_a_projection() {
    run(1, async |host| {
        release::<WithCarried>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<Swapped>(&host, &[], |it| it.0).await, (301, vec![]));
    });
}

#[test]
fn an_added_fold_of_forgotten_events_is_refused() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3), End], |it| it.0).await;
        assert!(refusal::<WithCarried>(&host).await.contains("its folds have changed"));
        assert_eq!(release::<Once>(&host, &[], |it| it.0).await, (3, vec![]));
    });
}

#[test]
fn the_checkpoint_of_a_rebuild_does_not_inherit_the_former_proof() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3)], |it| it.0).await;
        let of_proof = disk::Fault::of(disk::Call::Rename).nth(2);
        host.disk().fail(of_proof.on(|path| path.to_string_lossy().contains("coins")));
        release::<Twice>(&host, &[], |it| it.0).await;
        assert_eq!(release::<Once>(&host, &[], |it| it.0).await, (3, vec![]));
    });
}
