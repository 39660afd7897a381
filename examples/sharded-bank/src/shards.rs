//! Everything that shards add to the service: the key that selects the shard of each message, and a query that asks all
//! shards.

use std::time::Duration;

use catga::applications::{ImportHandle, Shards};
use catga::prelude::*;
use utoipa::ToSchema;

use crate::accounts::{Account, Balance, Balances, Credit, Debit, Open, Sum, Transfer};

// The messages that one shard may pass on to another.
contract! { pub(crate) AccountsApi: Open, Debit, Credit, Transfer, Balance, Sum }

/// Spreads the accounts over `count` shards, by the hash of their numbers.
pub(crate) fn shards(count: usize) -> Shards {
    Shards::hashed("accounts", count)
        .key(|cmd: &Open| cmd.account)
        .key(|cmd: &Debit| cmd.account)
        .key(|cmd: &Credit| cmd.account)
        // The saga runs on the shard of the payer, and each of its steps on the shard of that step's account.
        .key(|cmd: &Transfer| cmd.from)
        .key(|query: &Balance| query.account)
        // A handler fails if it uses an account of another shard.
        .streams::<Account>()
        // Each shard has the balances of its own accounts.
        .projection::<Balances>()
        // The shard that receives this query handles it.
        .local::<GetTotal>()
}

/// Asks for the cents on all shards. It is exact only while no transfer is under way.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "bank.total", reply = Total)]
pub(crate) struct GetTotal {}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Total {
    pub(crate) cents: i64,
    /// The shards that have not answered.
    pub(crate) missing: Vec<String>,
}

/// The service that answers `GetTotal`.
pub(crate) struct Totals {
    /// Reaches all shards.
    pub(crate) accounts: ImportHandle,
}

#[service]
impl Totals {
    /// Adds up the shards that answer within a second, and names the others.
    async fn total(&self, _query: GetTotal) -> Answer<Total> {
        let accounts = self.accounts.even_if_incomplete();
        let answers = accounts.ask_all(Sum {}, Duration::from_secs(1)).await?;
        Ok(Total {
            cents: answers.replies.iter().map(|(_shard, cents)| cents).sum(),
            missing: answers.failures.into_iter().map(|(shard, _failure)| shard).collect(),
        })
    }
}
