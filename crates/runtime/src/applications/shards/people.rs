//! Fetches the keys of people from the shards that have them, and erases a person on all shards.
//!
//! A key travels encrypted with its root key, and is kept only for one response or one value.

use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, NO_CONTEXT, split_shard_mark};
use futures_util::future::join_all;
use prost::Message;

use super::OwnShard;
use crate::base::late::Late;
use crate::calls::{Calls, Repeat, decryption, request};
use crate::command::people::keys::RecordedPerson;
use crate::command::people::{AllShards, Asked, erase_here};

/// Only shards may ask it. The reply is a [`decryption`] with the key: empty if erased, and none if unknown.
pub(crate) const NAME: &str = "catga.people";

/// It is a format: shards of different releases exchange it.
#[derive(Clone, PartialEq, Message)]
struct Wanted {
    #[prost(string, tag = "1")]
    id: String,
    /// The reason to erase the person first. Also an unknown one is erased, and so never gets a key.
    #[prost(string, optional, tag = "2")]
    erasure: Option<String>,
}

pub(crate) struct ShardPeople(pub(crate) Arc<OwnShard>, pub(crate) Late<Calls>);

catga_core::format_by!(Debug for ShardPeople, |_, f| f.write_str("ShardPeople"));

impl AllShards for ShardPeople {
    fn own(&self) -> u16 {
        self.0.number as u16
    }

    fn key_for<'a>(&'a self, id: &'a str, value: &'a [u8]) -> Asked<'a, Option<Bytes>> {
        Box::pin(async move {
            let shard = shard_of(value, self.0.shards.applications())?;
            let Some(key) = self.ask(shard, id, None).await? else {
                let why = format!("`{shard}` has never recorded the key of person `{id}`");
                return Err(Fault::new(FaultCode::Unreadable, why));
            };
            Ok((!key.is_empty()).then_some(key))
        })
    }

    fn ask_all<'a>(&'a self, id: &'a str, erasure: Option<&'a str>) -> Asked<'a, bool> {
        let all = join_all(self.0.shards.applications().iter().map(|it| self.ask(it, id, erasure)));
        Box::pin(async {
            all.await.into_iter().try_fold(false, |any, it| Ok(it?.is_some() || any))
        })
    }
}

impl ShardPeople {
    async fn ask(
        &self,
        shard: &str,
        id: &str,
        erase: Option<&str>,
    ) -> Result<Option<Bytes>, Fault> {
        let wanted = Wanted { id: id.to_owned(), erasure: erase.map(str::to_owned) };
        let calls = self.1.get()?;
        let body = Bytes::from(wanted.encode_to_vec());
        let reply = if shard == self.0.shards.applications()[self.0.number] {
            answer(&calls, body).await
        } else {
            let link = calls.links.get(shard).map_err(Fault::internal)?;
            let within = link.patience(calls.node.limits.deadline);
            let request = request::new((NAME, 1), body, &NO_CONTEXT);
            link.reply(&calls, request, Repeat::Query, within).await
        };
        let reply = reply.map_err(|fault| {
            let why = format!("cannot reach the people of `{shard}`: {}", fault.message());
            Fault::new(fault.code(), why).with_outcome(fault.outcome())
        })?;
        decryption::decode_reply(reply).map_err(|why| Fault::internal(why.to_string()))
    }
}

pub(crate) async fn answer(calls: &Calls, body: Bytes) -> Result<Bytes, Fault> {
    let wanted = Wanted::decode(body).map_err(|why| Fault::invalid(why.to_string()))?;
    // A key and an erasure count from their acknowledgement.
    calls.node.confirmed_head(calls.node.limits.deadline).await?;
    if let Some(reason) = &wanted.erasure {
        Box::pin(erase_here(&calls.commands, &wanted.id, reason)).await?;
    }
    Ok(decryption::encode_reply(match calls.commands.people.recorded_person(&wanted.id).await? {
        RecordedPerson::Known { key, .. } => Some(key.into()),
        RecordedPerson::Erased => Some(Vec::new()),
        RecordedPerson::Unknown => None,
    }))
}

/// The one of `shards` that has encrypted `value`.
pub(crate) fn shard_of<'a>(value: &[u8], shards: &'a [String]) -> Result<&'a String, Fault> {
    let unknown = || Fault::new(FaultCode::Unreadable, "the data is of an unknown shard");
    shards.get(usize::from(split_shard_mark(value).0)).ok_or_else(unknown)
}
