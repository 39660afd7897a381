//! Declares the findings that Catga reports, and remembers the findings that a node has raised.
//!
//! A [`Finding`](crate::Finding) is one reason why a node is not healthy. Only some findings are stored. A finding that
//! follows from the current state, such as a paused subscriber, is computed again for each health report.
//!
//! - [`table`] declares each finding: its code, its parameters, its lifetime and its texts.
//! - [`code`] has the macro that turns the table into [`FindingCode`], and the methods of that enum.
//! - [`store`] remembers the findings that cannot be computed from the current state.
//! - `generated` has the tests that turn the table into the manual's page, the alert rules and the dashboard's list.

mod code;
#[cfg(test)]
mod generated;
mod store;
mod table;

pub use self::store::FindingStore;
pub use self::table::FindingCode;
