//! Background jobs: commands that run after a transaction has committed, now, later or by a calendar.
//!
//! [`Tx::send`](crate::Tx::send) records a job together with the events of its transaction. So a job exists exactly if
//! they do, and it survives a crash. A node retries a job that ends in a fault.
//!
//! ```
//! use std::time::Duration;
//!
//! use catga::prelude::*;
//!
//! #[derive(Command, Serialize, Deserialize)]
//! #[command(name = "invoice.issue")]
//! struct Issue { invoice: u64 }
//!
//! #[derive(Command, Serialize, Deserialize)]
//! #[command(name = "invoice.remind")]
//! struct Remind { invoice: u64 }
//!
//! struct Invoices;
//!
//! #[service]
//! impl Invoices {
//!     async fn issue(&self, Issue { invoice }: Issue, tx: &mut Tx) -> Answer<()> {
//!         tx.send(Remind { invoice }).after(Duration::from_hours(14 * 24)).named(&("remind", invoice));
//!         Ok(())
//!     }
//!
//!     async fn remind(&self, cmd: Remind) -> Answer<()> {
//!         println!("please pay invoice {}", cmd.invoice);
//!         Ok(())
//!     }
//! }
//! ```
//!
//! | to | see |
//! |---|---|
//! | delay, name, limit or retry a job | [`SendOptions`] |
//! | cancel a named job | [`Tx::unsend`](crate::Tx::unsend) |
//! | repeat a job by cron | [`Builder::schedule`](crate::Builder::schedule); in a handler, [`Tx::schedule`](crate::Tx::schedule) |
//! | show how far a job has come | [`Progress`] |
//! | react to a job that was given up, or repair it | [`failures`](crate::failures), [`Sends`](crate::admin::Sends) |
//!
//! The guide is `docs/guide/jobs.md`.

pub use catga_runtime::{Progress, ProgressReporter, Schedule, SendState};
pub use catga_vocabulary::{Calendar, Missed, ScheduleOptions, SendOptions};
