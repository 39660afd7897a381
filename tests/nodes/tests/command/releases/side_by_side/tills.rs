//! Four releases of a service, each with another schema of its only event.

use std::cell::Cell;

use catga::prelude::*;
use catga::{Builder, Past};

/// Pays a euro into a till, and returns its cents.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "till.pay", reply = u64)]
pub(super) struct Pay(pub(super) u32);

/// Returns the cents of all tills.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "till.total", reply = u64)]
pub(super) struct Total;

/// The name and the version of the event in each release.
pub(super) const SCHEMAS: [(&str, u32); 4] =
    [("till.paid", 1), ("till.paid", 2), ("till.credited", 1), ("till.credited", 2)];

thread_local! {
    /// How often a handler of [`Pay`] has run in this test.
    pub(super) static PAY_RUNS: Cell<u32> = const { Cell::new(0) };
}

macro_rules! release {
    ($module:ident, $past:ident, $name:tt, $version:tt, $field:ident, $cents:literal, [$($former:ident),*]) => {
        #[allow(dead_code, reason = "no release has the last one as its past")]
        #[derive(Past, Deserialize)]
        #[past(name = $name, version = $version)]
        struct $past {
            till: u32,
            $field: u64,
        }

        impl $past {
            #[allow(dead_code, reason = "as above")]
            fn cents(&self) -> u64 {
                self.$field * $cents
            }
        }

        pub(super) mod $module {
            use super::*;

            const CENTS: u64 = $cents;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = $name, version = $version, stream = Till, key = till $(, past = $former)*)]
            pub(crate) struct Paid {
                till: u32,
                $field: u64,
            }

            impl Paid {
                pub(crate) fn new(till: u32, cents: u64) -> Self {
                    Self { till, $field: cents / CENTS }
                }
            }

            $(impl From<$former> for Paid {
                fn from(past: $former) -> Self {
                    Self::new(past.till, past.cents())
                }
            })*

            #[derive(Clone, Default)]
            pub(crate) struct Till(u64);

            #[aggregate(name = "till")]
            impl Till {
                fn paid(&mut self, event: &Paid) {
                    self.0 += event.$field * CENTS;
                }
            }

            #[derive(Default, Serialize, Deserialize)]
            struct Sum(u64);

            #[projection(name = "sum", version = 1)]
            impl Sum {
                fn paid(&mut self, event: &Paid) {
                    self.0 += event.$field * CENTS;
                }
            }

            struct Tills;

            #[service]
            impl Tills {
                async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<u64> {
                    PAY_RUNS.set(PAY_RUNS.get() + 1);
                    let till = tx.open::<Till>(&cmd.0).await?;
                    Ok(till.emit(Paid::new(cmd.0, 100))?.0)
                }
            }

            struct Reports(View<Sum>);

            #[service]
            impl Reports {
                async fn total(&self, _query: Total) -> Answer<u64> {
                    Ok(self.0.read(|sum| sum.0)?)
                }
            }

            pub(super) fn builder(parts: Parts) -> Builder {
                let reports = |builder: Builder| builder.service(|n| Reports(n.projection()));
                match parts {
                    Parts::All => reports(Catga::builder().service(|_| Tills)),
                    Parts::Aggregate => Catga::builder().service(|_| Tills).aggregate::<Till>(),
                    Parts::Projection => reports(Catga::builder().remote::<Pay>()),
                }
            }
        }
    };
}

release!(first, Euros, "till.paid", 1, euros, 100, []);
release!(second, Dimes, "till.paid", 2, dimes, 10, [Euros]);
release!(third, Nickels, "till.credited", 1, nickels, 5, [Euros, Dimes]);
release!(fourth, Quarters, "till.credited", 2, quarters, 25, [Euros, Dimes, Nickels]);

/// What a node has of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parts {
    All,
    Aggregate,
    Projection,
}

pub(super) fn builder(release: usize, parts: Parts) -> Builder {
    [first::builder, second::builder, third::builder, fourth::builder][release](parts)
}
