//! The commands and queries of the bank. These types define its HTTP API too.

use catga::Personal;
use catga::prelude::*;
use utoipa::ToSchema;

use crate::Account;

/// The maximum amount of one command: a billion euros.
const CENTS_MAX: i64 = 100_000_000_000;

/// Opens an account.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "account.open", reply = Account, error = Rejection, check = check_name)]
pub struct OpenAccount {
    /// The number of the new account.
    #[schema(example = 1)]
    pub account: u32,
    /// The number of the customer.
    #[schema(example = 17)]
    pub customer: u32,
    /// The name of the customer.
    #[schema(pattern = r"\S", example = "Ann")]
    pub name: String,
}

fn check_name(open: &OpenAccount, faults: &mut FieldFaults) {
    faults.require(!open.name.trim().is_empty(), "name", "must not be empty");
}

/// Pays money in.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "account.deposit", reply = Account, error = Rejection, check = check_deposit)]
pub struct Deposit {
    /// The number of the account.
    pub account: u32,
    /// The amount, at least 1.
    #[schema(minimum = 1, maximum = 100_000_000_000_i64, example = 10_000)]
    pub cents: i64,
}

fn check_deposit(deposit: &Deposit, faults: &mut FieldFaults) {
    check_cents(deposit.cents, faults);
}

/// Moves money to another account.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "account.transfer", reply = Account, error = Rejection, check = check_transfer)]
pub struct Transfer {
    /// The account that pays.
    #[schema(example = 1)]
    pub from: u32,
    /// The account that gets the money.
    #[schema(example = 2)]
    pub to: u32,
    /// The amount, at least 1.
    #[schema(minimum = 1, maximum = 100_000_000_000_i64, example = 2_500)]
    pub cents: i64,
}

fn check_transfer(transfer: &Transfer, faults: &mut FieldFaults) {
    check_cents(transfer.cents, faults);
    faults.require(transfer.from != transfer.to, "to", "must be another account");
}

fn check_cents(cents: i64, faults: &mut FieldFaults) {
    faults.require((1..=CENTS_MAX).contains(&cents), "cents", "must be from 1 to 100000000000");
}

/// Closes an account with a zero balance. Its number is never used again.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "account.close", reply = Account, error = Rejection)]
pub struct CloseAccount {
    /// The number of the account.
    pub account: u32,
}

/// Pays the interest of a month, once.
#[derive(Command, Debug, Serialize, Deserialize)]
#[command(name = "account.pay-interest", reply = Account, error = Rejection)]
pub struct PayInterest {
    /// The number of the account.
    pub account: u32,
    /// The month, such as `2026-11`.
    pub month: String,
}

/// Pays each account the interest of a month. Repeating it pays nothing twice.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "bank.close-month", check = check_month)]
pub struct CloseMonth {
    /// The month, such as `2026-11`.
    #[schema(pattern = "^[0-9]{4}-(0[1-9]|1[0-2])$", example = "2026-11")]
    pub month: String,
    /// The first account. Defaults to 0.
    #[serde(default)]
    pub from: u32,
}

/// Accepts only the form `YYYY-MM`, with a month from 01 to 12.
fn check_month(close: &CloseMonth, faults: &mut FieldFaults) {
    let month = close.month.as_bytes();
    let is_digit = |index: usize| month[index].is_ascii_digit();
    let is_month = month.len() == 7
        && month[4] == b'-'
        && [0, 1, 2, 3, 5, 6].into_iter().all(is_digit)
        && ("01"..="12").contains(&&close.month[5..]);
    faults.require(is_month, "month", "must be a month, such as 2026-11");
}

/// Returns the accounts of a customer.
#[derive(Query, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "customer.accounts", reply = Vec<Balance>)]
pub struct GetAccounts {
    /// The number of the customer.
    pub customer: u32,
}

/// An account with its balance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Balance {
    /// The number of the account.
    pub account: u32,
    /// The name of the customer; null once it is erased.
    #[schema(value_type = Option<String>)]
    pub owner: Personal<String>,
    /// The balance.
    pub cents: i64,
}

/// Returns the newest lines of the statement of an account.
#[derive(Query, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "account.statement", reply = Vec<Line>)]
pub struct GetStatement {
    /// The number of the account.
    pub account: u32,
}

/// A line of a statement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Line {
    /// The time of the booking.
    pub at: String,
    /// The amount; negative if the account paid it.
    pub cents: i64,
    /// The description.
    pub text: String,
}

/// The rejections of the bank.
#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub enum Rejection {
    /// There is no such account.
    #[error("there is no account {0}")]
    #[rejection(code = "account.not-found", kind = NotFound)]
    NoAccount(u32),
    /// The number belongs to another account.
    #[error("account {0} exists already")]
    #[rejection(code = "account.exists")]
    Exists(u32),
    /// The account would be overdrawn.
    #[error("only {0} cents are left")]
    #[rejection(code = "account.not-covered")]
    NotCovered(i64),
    /// The account cannot be closed yet.
    #[error("{0} cents are left: transfer them first")]
    #[rejection(code = "account.not-empty")]
    NotEmpty(i64),
    /// The account was closed.
    #[error("account {0} is closed")]
    #[rejection(code = "account.closed")]
    Closed(u32),
}
