//! Answers the queries that Catga itself sends to an export.
//!
//! | query           | what the caller wants                                  | allowed for                  |
//! |-----------------|--------------------------------------------------------|------------------------------|
//! | [`description`] | the exported messages, and the origin of this journal  | every caller                 |
//! | [`page`]        | the next events to copy                                | every caller                 |
//! | [`event_use`]   | the events that a moved module reads and records here  | every caller                 |
//! | [`lost_query`]  | what this journal knows of its work items, after a restore   | every caller                 |
//! | [`decryption`]  | the plain text of a personal value                     | an export with `.people()`   |
//! | [`saga_search`] | the saga with an idempotency key                       | other shards of this program |
//! | [`people`]      | the key or the erasure of a person                     | other shards of this program |

use bytes::Bytes;
use catga_journal::Survives;
use catga_vocabulary::{Fault, FaultCode};

use super::Audience;
use crate::applications::copies::page;
use crate::applications::exports::exported::for_caller;
use crate::applications::imports::lost_jobs::query as lost_query;
use crate::applications::module_move::event_use;
use crate::applications::shards::{people, saga_search};
use crate::calls::description::{self, Description, EventDescription};
use crate::calls::{Calls, ImportRecord, decryption, origin};
use crate::command::lineage::Lineage;
use crate::command::people::person;
use crate::sagas::SagaRuntime;

impl Audience {
    /// The reply to the query `name`, which is not one of the exported messages. An unknown name fails with
    /// `no-handler`.
    pub(super) async fn builtin_query(
        &self,
        calls: &Calls,
        sagas: &SagaRuntime,
        caller: &str,
        name: &str,
        body: Bytes,
    ) -> Result<Bytes, Fault> {
        match name {
            description::NAME => {
                let description = serde_json::to_vec(&self.describe(calls, caller).await?);
                Ok(description.expect("a description can be written as JSON").into())
            }
            saga_search::NAME if self.is_other_shard(caller) => {
                saga_search::answer(sagas, body).await
            }
            lost_query::NAME => {
                let is_of_shard = self.is_other_shard(caller);
                Box::pin(lost_query::answer(calls, caller, is_of_shard, body)).await
            }
            page::NAME => self.source.answer(&calls.scheduler, caller, body).await,
            event_use::NAME => self.event_watch.answer(calls, &body).await,
            people::NAME if self.is_other_shard(caller) => people::answer(calls, body).await,
            decryption::NAME if self.source.has_people => {
                let (id, encrypted) = decryption::decode_request(body)?;
                // Catch up first, so that nothing is decrypted for a person whose erasure was acknowledged.
                calls.commands.node.current_journal().await?;
                let person = person(&calls.commands, &id, &encrypted).await.map_err(for_caller)?;
                let text = person.map(|person| person.decrypt_bytes(&encrypted)).transpose();
                Ok(decryption::encode_reply(text.map_err(for_caller)?))
            }
            decryption::NAME => Err(Fault::denied(format!(
                "`{caller}` may not decrypt personal data: its export lacks `.people()`"
            ))),
            _ => {
                let names: Vec<_> = self.messages.keys().collect();
                let message =
                    format!("`{name}` is not exported to `{caller}`, which may call {names:?}");
                Err(Fault::new(FaultCode::NoHandler, message))
            }
        }
    }

    /// Describes this export and the journal behind it to `caller`.
    async fn describe(&self, calls: &Calls, caller: &str) -> Result<Description, Fault> {
        let node = &calls.commands.node;
        let journal = &*node.journal;
        let events = self.source.events.0.iter().map(|event_type| EventDescription {
            names: event_type.names.iter().map(|name| (*name).to_owned()).collect(),
            version: event_type.version,
        });

        Ok(Description {
            messages: self.messages.values().map(|exported| exported.description.clone()).collect(),
            events: events.collect(),
            people: self.source.has_people,
            deadline_ms: node.limits.deadline.as_millis().try_into().unwrap_or(u64::MAX),
            position: node.position(journal.applied().get()),
            durable: journal.guarantees().survives > Survives::Nothing,
            restored_from: Lineage::read(journal).await?.restores(),
            forgotten_upto: journal.forgotten_upto().0,
            handed_over: origin::handed_over(journal).await?,
            taken_back: origin::taken_back(journal).await?,
            parted_from: origin::parted_from(calls, caller).await?,
            shard: self.shard.as_ref().map(|own| own.identity()),
            // Tell a calling shard which incarnation of its journal this shard remembers. By comparing that with its
            // own journal, the caller notices if it has lost its data.
            journal_of_caller: if self.is_other_shard(caller) {
                let record = ImportRecord::read(journal, caller).await?;
                record.incarnation.map(|incarnation| (caller.to_owned(), incarnation))
            } else {
                None
            },
        })
    }
}
