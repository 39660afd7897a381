//! Fetches a person's encryption key from another shard, and erases a person on all shards.
//!
//! Each shard has its own key for a person, and an encrypted value names the shard that has encrypted it. To decrypt a
//! value of another shard, a node asks that shard for the key. The key travels encrypted with a root key, which all
//! shards share. The asking node does not cache it: the key is dropped once one response or one value is decrypted.

use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode, NO_CONTEXT, split_shard_mark};
use futures_util::future::join_all;
use prost::Message;

use super::OwnShard;
use crate::base::late::Late;
use crate::base::tenant_rules::TenantScope;
use crate::calls::{Calls, Repeat, decryption, request};
use crate::command::people::keys::RecordedPerson;
use crate::command::people::{AllShards, Asked, check_unshared, erase_here};

/// The name of the query, which only other shards may send.
///
/// The reply has the same format as a [`decryption`] reply, with the person's key in place of the decrypted text. The
/// key is empty if the person was erased, and absent if the shard does not know the person.
pub(crate) const NAME: &str = "catga.people";

/// The body of the query. The fields are a stable format, since shards of different releases exchange them.
#[derive(Clone, PartialEq, Message)]
struct Wanted {
    /// The id of the person.
    #[prost(string, tag = "1")]
    id: String,
    /// If set, the shard first erases the person, and records this text as the reason. A shard also erases a person
    /// whom it does not know, so that the person never gets a key there.
    #[prost(string, optional, tag = "2")]
    erasure: Option<String>,
    /// The tenant whose person `id` is. Each shard finds out under which id it has stored that person.
    #[prost(string, optional, tag = "3")]
    tenant: Option<String>,
    /// True if `id` comes from an encrypted value, and so is the stored id.
    #[prost(bool, tag = "4")]
    is_stored: bool,
    /// True if an operator asks, and has named no tenant.
    #[prost(bool, tag = "5")]
    is_for_all_tenants: bool,
}

/// Implements `AllShards` for this node's shard, by sending the query to the other shards.
pub(crate) struct ShardPeople(pub(crate) Arc<OwnShard>, pub(crate) Late<Calls>);

catga_vocabulary::format_by!(Debug for ShardPeople, |_, f| f.write_str("ShardPeople"));

impl AllShards for ShardPeople {
    fn own(&self) -> u16 {
        let Self(own, _) = self;
        own.number as u16
    }

    fn key_for<'a>(&'a self, id: &'a str, value: &'a [u8]) -> Asked<'a, Option<Bytes>> {
        Box::pin(async move {
            let Self(own, _) = self;
            let shard = shard_of(value, own.shards.applications())?;
            let wanted = Wanted { id: id.to_owned(), is_stored: true, ..Wanted::default() };
            let Some(key) = self.ask(shard, wanted).await? else {
                let why = format!("`{shard}` has never recorded the key of person `{id}`");
                return Err(Fault::new(FaultCode::Unreadable, why));
            };
            let is_erased = key.is_empty();
            Ok(if is_erased { None } else { Some(key) })
        })
    }

    fn ask_all<'a>(
        &'a self,
        id: &'a str,
        scope: &TenantScope,
        erasure: Option<&'a str>,
    ) -> Asked<'a, bool> {
        let Self(own, _) = self;
        let shards = own.shards.applications().iter();
        let wanted = Wanted {
            id: id.to_owned(),
            erasure: erasure.map(str::to_owned),
            tenant: scope.tenant().map(str::to_owned),
            is_stored: false,
            is_for_all_tenants: matches!(scope, TenantScope::All),
        };
        let replies = join_all(shards.map(|shard| self.ask(shard, wanted.clone())));
        Box::pin(async {
            // Every shard is asked before a failure is returned, so an erasure reaches all shards that are up.
            let mut is_known = false;
            for reply in replies.await {
                is_known |= reply?.is_some();
            }
            Ok(is_known)
        })
    }
}

impl ShardPeople {
    /// Sends the [query](NAME) to `shard`, which may be this node's own shard.
    async fn ask(&self, shard: &str, wanted: Wanted) -> Result<Option<Bytes>, Fault> {
        let Self(own, calls) = self;
        let calls = calls.get()?;
        let body = Bytes::from(wanted.encode_to_vec());

        let reply = if shard == own.shards.applications()[own.number] {
            answer(&calls, body).await
        } else {
            let link = calls.links.get(shard).map_err(Fault::internal)?;
            let within = link.patience(calls.node.limits.deadline);
            let request = request::new(NAME, 1, body, &NO_CONTEXT);
            link.reply(&calls, request, Repeat::Query, within).await
        };

        let reply = reply.map_err(|fault| {
            let why = format!("cannot reach the people of `{shard}`: {}", fault.message());
            Fault::new(fault.code(), why).with_outcome(fault.outcome())
        })?;
        decryption::decode_reply(reply).map_err(|why| Fault::internal(why.to_string()))
    }
}

/// Answers the [query](NAME) from the journal of this shard.
pub(crate) async fn answer(calls: &Calls, body: Bytes) -> Result<Bytes, Fault> {
    let wanted = Wanted::decode(body).map_err(|why| Fault::invalid(why.to_string()))?;
    // Catch up first, so that the reply reflects every key and every erasure that was acknowledged.
    calls.node.confirmed_head(calls.node.limits.deadline).await?;
    let scope = if wanted.is_for_all_tenants {
        TenantScope::All
    } else {
        TenantScope::Of(wanted.tenant.map(Into::into))
    };
    let mut id = wanted.id;
    if let Some(reason) = &wanted.erasure {
        Box::pin(erase_here(&calls.commands, &id, &scope, reason)).await?;
        // An erasure is recorded even for a person whom this shard does not know.
        return Ok(decryption::encode_reply(Some(Vec::new())));
    }
    if !wanted.is_stored {
        check_unshared(&calls.commands, &id, &scope).await?;
        id = calls.commands.streams.person_to_erase(&id, &scope).await?;
    }

    let key = match calls.commands.people.recorded_person(&id).await? {
        RecordedPerson::Known { key, .. } => Some(key.into()),
        RecordedPerson::Erased => Some(Vec::new()),
        RecordedPerson::Unknown => None,
    };
    Ok(decryption::encode_reply(key))
}

/// The application name of the shard that has encrypted `value`. `shards` has the names of all shards.
pub(crate) fn shard_of<'a>(value: &[u8], shards: &'a [String]) -> Result<&'a String, Fault> {
    let (number, _) = split_shard_mark(value);
    let unknown = || Fault::new(FaultCode::Unreadable, "the data is of an unknown shard");
    shards.get(usize::from(number)).ok_or_else(unknown)
}
