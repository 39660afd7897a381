//! An example: a bank whose journal is kept for ever. Its README shows how to work with that history.
//!
//! - `messages` has the commands, the queries and the rejections.
//! - `account` has the events of an account and its aggregate.
//! - `service` has the handlers, and the schedule that pays interest.
//! - `statements` keeps the statements in SQL, for the queries.

mod account;
mod messages;
mod service;
mod statements;

pub use account::{Account, Closed, Deposited, InterestPaid, Opened, Received, Sent};
pub use messages::{
    Balance, CloseAccount, CloseMonth, Deposit, GetAccounts, GetStatement, Line, OpenAccount,
    PayInterest, Rejection, Transfer,
};
pub use service::{Bank, monthly_interest, readers};
pub use statements::Statements;
