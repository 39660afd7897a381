//! Lists of accounts by their two indexes: the query, its service, and the listings that clients ask for.
//!
//! Nodes save their indexes after at most 2 KiB of changes, and some runs flip bits in those files.

use std::ops::RangeInclusive;

use catga::history::Offset;
use catga::prelude::*;
use catga::{AnyOf, Page, Paged, States};
use fastrand::Rng;

use super::accounts::Account;
use super::tenants::TENANTS;

/// The name of the indexes of accounts in findings.
pub(crate) const INDEXES: &str = "account.indexes";

/// The entries that a list selects.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Selection {
    OddCents,
    OddCentsFrom(i64),
    Digits,
    Digit(i64),
    /// In the order of creation, the accounts with one of the first two digits, and with the third.
    CreatedWithDigits([i64; 3]),
    /// In the order of creation, those with at least these odd cents.
    CreatedWithOddCentsFrom(i64),
    OddCentsWithDigit(i64),
}

/// What a client reads page by page.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(crate) selection: Selection,
    pub(crate) is_reversed: bool,
    /// Whether the client is the first tenant. Otherwise it lists the accounts of both.
    pub(crate) is_of_tenant: bool,
    pub(crate) limit: u32,
    /// The entries that the first page leaves out.
    pub(crate) skip: u64,
    /// With each page, this account is also read by its key.
    pub(crate) account: u64,
}

/// An account as a client sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShownAccount {
    pub(crate) number: u64,
    pub(crate) cents: i64,
}

/// The results of three reads, each of which may show another moment.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Listed {
    pub(crate) page: Paged<ShownAccount>,
    pub(crate) count: u64,
    pub(crate) account: Option<ShownAccount>,
}

/// What one node has answered.
#[derive(Debug)]
pub(crate) struct ListAnswer {
    pub(crate) listed: Listed,
    /// What the node had applied before the query, and after it.
    pub(crate) applied: RangeInclusive<Offset>,
}

impl Listing {
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        let selection = match rng.u8(0..7) {
            0 => Selection::OddCents,
            1 => Selection::OddCentsFrom(rng.i64(0..150)),
            2 => Selection::Digits,
            3 => Selection::CreatedWithDigits([rng.i64(0..10), rng.i64(0..10), rng.i64(0..2)]),
            4 => Selection::CreatedWithOddCentsFrom(rng.i64(0..150)),
            5 => Selection::OddCentsWithDigit(rng.i64(0..10)),
            _ => Selection::Digit(rng.i64(0..10)),
        };
        Self {
            selection,
            is_reversed: rng.bool(),
            is_of_tenant: rng.u8(0..3) == 0,
            limit: rng.u32(1..=4),
            skip: if rng.u8(0..3) == 0 { rng.u64(1..4) } else { 0 },
            account: rng.u64(..12),
        }
    }

    /// Lists each entry of both indexes.
    pub(crate) fn of_whole_indexes(limit: u32) -> [Self; 2] {
        [Selection::OddCents, Selection::Digits].map(|selection| Self {
            selection,
            is_reversed: false,
            is_of_tenant: false,
            limit,
            skip: 0,
            account: 1,
        })
    }

    /// Reads the first page, or the page `after` a cursor.
    pub(crate) async fn ask(self, node: Node, after: Option<String>) -> Result<ListAnswer, Fault> {
        let before = node.position().offset;
        let mut call = node.ask(ListAccounts { listing: self, after });
        call.context_mut().tenant = self.is_of_tenant.then(|| TENANTS[0].into());
        let listed = call.await.map_err(Failure::into_fault)?;
        Ok(ListAnswer { listed, applied: before..=node.position().offset })
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "account.list", reply = Listed, level = Local)]
struct ListAccounts {
    listing: Listing,
    after: Option<String>,
}

pub(super) struct Lists {
    pub(super) accounts: States<Account>,
}

#[service]
impl Lists {
    async fn list(&self, query: ListAccounts) -> Answer<Listed> {
        let ListAccounts { listing, after } = query;
        let of_both = self.accounts.all_tenants();
        let accounts = if listing.is_of_tenant { &self.accounts } else { &of_both };
        let by_cents = accounts.by(Account::ODD_CENTS);
        let by_digit = accounts.by(Account::DIGITS);
        let mut list = match listing.selection {
            Selection::OddCents => by_cents.range(i64::MIN..),
            Selection::OddCentsFrom(least) => by_cents.range(least..),
            Selection::Digits => by_digit.range(..10),
            Selection::Digit(digit) => by_digit.is(digit),
            Selection::CreatedWithDigits([one, other, third]) => {
                let list = accounts.all().filter(Account::DIGITS, AnyOf([one, other]));
                list.filter(Account::DIGITS, third)
            }
            Selection::CreatedWithOddCentsFrom(least) => {
                accounts.all().filter(Account::ODD_CENTS, least..)
            }
            Selection::OddCentsWithDigit(digit) => {
                by_cents.range(i64::MIN..).filter(Account::DIGITS, digit)
            }
        };
        if listing.is_reversed {
            list = list.rev();
        }
        list = list.skip(listing.skip);

        // This read comes first, since the others wait until the indexes are current.
        let account = of_both.get(&listing.account).await?.map(shown);
        let page = list.page(&Page { after, limit: listing.limit as usize }).await?.map(shown);
        Ok(Listed { page, count: list.count().await?, account })
    }
}

fn shown(account: Account) -> ShownAccount {
    ShownAccount { number: account.number, cents: account.cents }
}
