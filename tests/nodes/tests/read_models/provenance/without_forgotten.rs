//! Projections with `needs_forgotten = false`.

use std::collections::HashMap;

use super::*;

/// Releases of a projection whose declaration is true.
macro_rules! open {
    ($($name:ident $price:literal)*) => {$(
        #[derive(Default, Serialize, Deserialize)]
        struct $name(HashMap<u64, u64>);

        impl $name {
            /// The first events show no difference.
            fn price(version: u64) -> u64 { if version > 40 { $price } else { 0 } }
            fn sum(&self) -> u64 { self.0.values().sum() }
        }

        #[projection(name = "open", needs_forgotten = false)]
        impl $name {
            fn filled(&mut self, _event: &Filled, meta: &catga::EventMeta) {
                self.0.insert(meta.version, Self::price(meta.version));
            }
            fn carried(&mut self, _event: &Carried) { self.0.clear(); }
        }
    )*};
}

open!(Cheap 1 Dear 2);

/// Releases of a projection that needs forgotten events.
macro_rules! total {
    ($($name:ident($($options:tt)*))*) => {$(
        #[derive(Default, Serialize, Deserialize)]
        struct $name(u64);

        #[projection(name = "total", $($options)*)]
        impl $name {
            fn filled(&mut self, _event: &Filled) { self.0 += 1; }
        }
    )*};
}

total! {
    Total(needs_forgotten = true)
    Mistaken(needs_forgotten = false)
    Accepted(needs_forgotten = false, accept = "204e14aa")
}

const FORGETTING: &[Op] = &[Create, Fill(3), BeginAgain, Fill(45)];

#[test]
fn a_called_function_that_changes_after_forgetting_fails_the_reads() {
    run(1, async |host| {
        host.set_build_id(1);
        release(&host, FORGETTING, Cheap::sum).await;
        host.set_build_id(2);
        assert_eq!(release(&host, &[Fill(1)], Cheap::sum).await, (10, vec![]));
        host.set_build_id(3);
        for sum in [11, 13] {
            assert_eq!(release(&host, &[Fill(1)], Dear::sum).await, (sum, vec!["view-incomplete"]));
        }
    });
}

#[test]
fn another_executable_keeps_what_a_view_has_of_forgotten_events() {
    run(1, async |host| {
        host.set_build_id(1);
        release::<Mistaken>(&host, FORGETTING, |it| it.0).await;
        host.set_build_id(2);
        assert_eq!(release::<Mistaken>(&host, &[], |it| it.0).await, (48, vec!["view-incomplete"]));
        assert_eq!(release::<Total>(&host, &[], |it| it.0).await, (48, vec![]));
        assert_eq!(release::<Accepted>(&host, &[], |it| it.0).await, (48, vec![]));
    });
}

#[test]
fn a_view_that_has_missed_events_is_incomplete_once_it_needs_them() {
    run(1, async |host| {
        release(&host, FORGETTING, Cheap::sum).await;
        for _ in 0..2 {
            assert_eq!(release::<Mistaken>(&host, &[], |it| it.0).await, (45, vec![]));
            assert_eq!(
                release::<Total>(&host, &[], |it| it.0).await,
                (45, vec!["view-incomplete"])
            );
        }
    });
}

#[derive(Default, Serialize, Deserialize)]
struct WithCarried(u64);

#[projection(name = "total")]
impl WithCarried {
    fn filled(&mut self, _event: &Filled) {
        self.0 += 1;
    }

    fn carried(&mut self, _event: &Carried) {
        self.0 += 100;
    }
}

#[test]
fn the_declaration_lets_changed_folds_rebuild_a_projection() {
    run(1, async |host| {
        release::<WithCarried>(&host, FORGETTING, |it| it.0).await;
        assert!(refusal::<Total>(&host).await.contains("its folds have changed"));
        assert_eq!(release::<Mistaken>(&host, &[], |it| it.0).await, (45, vec![]));
    });
}
