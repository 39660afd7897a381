//! `Golden` fails when a change of a contract would break other applications.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use catga::prelude::*;
use catga_testkit::Golden;

/// Declares the contract of one release, with a sample of each part.
macro_rules! release {
    ($name:ident, ($($options:tt)*) { $($field:tt)* } { $($reply:tt)* } { $variant:ident } $($more:item)*) => {
        mod $name {
            use super::*;

            #[derive(Default, Command, Serialize, Deserialize)]
            #[command(name = "charge", reply = Receipt, error = Declined, $($options)*)]
            pub(super) struct Charge { cents: u64, $($field)* }

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Receipt { $($reply)* }

            #[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
            pub(super) enum Declined {
                #[error("declined")]
                $variant(u8),
            }

            contract! { pub(super) Api: Charge }

            pub(super) fn golden(dir: &Path) -> Golden {
                let golden = Golden::in_dir(dir).write_missing(true).contract::<Api>();
                let golden = golden.message(Charge::default()).reply::<Charge>(Receipt::default());
                golden.rejection::<Charge>(Declined::$variant(1))
            }

            $($more)*
        }
    };
}

release!(first, () {} { id: u64 } { Closed });
release!(new_field, () { #[serde(default)] tip: u64 } { id: u64 } { Closed });
release!(no_past, (version = 2) { tip: u64 } { id: u64 } { Closed });
release!(needed_in_reply, () {} { id: u64, fee: u64 } { Closed });
release!(lost_in_reply, () {} { #[serde(default)] number: u64 } { Closed });
release!(renamed_variant, () {} { id: u64 } { Shut });
release!(allowed, (version = 2, past = Former) { tip: u64 } { id: u64, fee: Option<u64> } { Closed }
    #[derive(catga::Past, Deserialize)]
    #[past(name = "charge", version = 1)]
    pub(super) struct Former { cents: u64 }

    impl From<Former> for Charge {
        fn from(Former { cents }: Former) -> Self { Self { cents, tip: 0 } }
    }
);

fn problems(golden: Golden) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| golden.check())).err();
    panic.map(|it| *it.downcast::<String>().expect("a text")).unwrap_or_default()
}

#[test]
fn only_the_changes_that_other_applications_survive_pass() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let without_samples = problems(Golden::in_dir(dir).contract::<first::Api>());
    assert_eq!(without_samples.matches("has no sample").count(), 3, "{without_samples}");
    assert_eq!(problems(first::golden(dir)).matches("wrote it now").count(), 3);
    assert_eq!(problems(first::golden(dir)), "");

    for (golden, problem) in [
        (new_field::golden(dir), "has the new field `tip`"),
        (no_past::golden(dir), "Keep version 1 as a past schema"),
        (needed_in_reply::golden(dir), "`charge.reply` version 1 cannot be read"),
        (lost_in_reply::golden(dir), "was written with `id`"),
        (renamed_variant::golden(dir), "`charge.rejection` version 1 cannot be read"),
    ] {
        let problems = problems(golden);
        assert!(problems.contains(problem), "{problems}");
    }
    assert_eq!(problems(allowed::golden(dir)).matches("wrote it now").count(), 2);
    assert_eq!(problems(allowed::golden(dir)), "");
}
