//! The query `catga.lost`, by which a caller asks a callee what its journal knows about that caller's jobs.
//!
//! A caller learns only about its own jobs. Only another shard may ask for [`Topic::List`].

use bytes::Bytes;
use catga_operator_api::applications::Lost;
use catga_vocabulary::{Fault, NO_CONTEXT, Position};
use prost::{Enumeration, Message};
use serde::{Deserialize, Serialize};

use super::{LostJob, add_own, by_callee};
use crate::calls::receipt::{Direction, FoundReceipt, ReceiptScan};
use crate::calls::{Calls, ImportRecord, Link, Repeat, request};

pub(crate) const NAME: &str = "catga.lost";

/// The most receipts or jobs of one reply, which must fit into a message of NATS.
const PAGE_ITEMS: usize = 500;

/// The most effects that one page of receipts reads, so that the reply comes within its deadline.
const PAGE_EFFECTS: u64 = 50_000;

/// The body of a request. The fields are a stable format, since applications of different releases exchange them.
#[derive(Clone, Copy, PartialEq, Message)]
struct Question {
    #[prost(enumeration = "Topic", tag = "1")]
    topic: i32,
    /// This field and `offset` form a position in the journal of the caller.
    #[prost(fixed64, tag = "2")]
    incarnation: u64,
    #[prost(uint64, tag = "3")]
    offset: u64,
    /// This field and `upto` select the callee's effects in `(after, upto]`. For a list, it is the number of jobs that
    /// the caller has already.
    #[prost(uint64, tag = "4")]
    after: u64,
    #[prost(uint64, tag = "5")]
    upto: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
enum Topic {
    /// A position that the caller had reached before the callee's effect `upto`. The reply is JSON.
    LastSeen = 0,
    /// The last receipt of each incarnation of the caller.
    Latest = 1,
    /// The receipts of the jobs that the caller has called after its position.
    Receipts = 2,
    /// The callee's own list of the lost jobs that it has sent to the caller. The reply is a [`ListPage`].
    List = 3,
}

/// The reply with receipts.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ReceiptPage {
    #[prost(message, repeated, tag = "1")]
    pub(super) receipts: Vec<FoundReceipt>,
    /// The incarnation of the callee's journal.
    #[prost(fixed64, tag = "2")]
    pub(super) incarnation: u64,
    /// The last effect that was read.
    #[prost(uint64, tag = "3")]
    pub(super) upto: u64,
}

/// A part of a shard's list, in which the undecided jobs follow the lost ones.
#[derive(Serialize, Deserialize)]
struct ListPage {
    items: Vec<LostJob>,
    /// The number of lost jobs in the whole list.
    lost: usize,
    /// The length of the whole list.
    total: usize,
    gaps: Vec<String>,
}

/// Asks the callee for [`last_seen`](super::last_seen) in its journal.
pub(super) async fn last_seen(
    link: &Link,
    calls: &Calls,
    upto: u64,
) -> Result<Option<Position>, Fault> {
    let question = Question { topic: Topic::LastSeen.into(), upto, ..Question::default() };
    serde_json::from_slice(&question.ask(link, calls).await?)
        .map_err(|error| link.unreadable(&error))
}

/// Asks the callee for the last receipt of each incarnation of this journal.
pub(super) async fn latest_receipts(link: &Link, calls: &Calls) -> Result<ReceiptPage, Fault> {
    let question = Question { topic: Topic::Latest.into(), ..Question::default() };
    ReceiptPage::decode(question.ask(link, calls).await?).map_err(|error| link.unreadable(&error))
}

/// Asks the callee for the first receipts among its effects in `(after, upto]`, of jobs called after `called_after`.
pub(super) async fn receipts(
    link: &Link,
    calls: &Calls,
    called_after: Position,
    after: u64,
    upto: u64,
) -> Result<ReceiptPage, Fault> {
    let question = Question {
        topic: Topic::Receipts.into(),
        incarnation: called_after.incarnation,
        offset: called_after.offset.0,
        after,
        upto,
    };
    ReceiptPage::decode(question.ask(link, calls).await?).map_err(|error| link.unreadable(&error))
}

/// Adds to `lost` the jobs that the shard of `link` has sent to this one.
pub(super) async fn add_list_of_shard(
    lost: &mut Lost,
    link: &Link,
    calls: &Calls,
) -> Result<(), Fault> {
    let mut jobs = Vec::new();
    let mut first_counts = None;
    let last_page = loop {
        let after = jobs.len() as u64;
        let question = Question { topic: Topic::List.into(), after, ..Question::default() };
        let reply = question.ask(link, calls).await?;
        let mut page: ListPage =
            serde_json::from_slice(&reply).map_err(|error| link.unreadable(&error))?;
        // The shard computes its list for each page. If a job has become whole meanwhile, the pages do not fit.
        let counts = (page.lost, page.total);
        if *first_counts.get_or_insert(counts) != counts {
            return Err(Fault::internal("its list has changed while it was read; ask again"));
        }
        let is_empty = page.items.is_empty();
        jobs.append(&mut page.items);
        if is_empty || jobs.len() >= page.total {
            break page;
        }
    };

    lost.undecided.extend(jobs.split_off(last_page.lost.min(jobs.len())));
    lost.jobs.extend(jobs);
    let application = &link.application;
    lost.gaps.extend(last_page.gaps.iter().map(|gap| format!("at `{application}`: {gap}")));
    Ok(())
}

impl Question {
    async fn ask(self, link: &Link, calls: &Calls) -> Result<Bytes, Fault> {
        let request = request::new(NAME, 1, self.encode_to_vec().into(), &NO_CONTEXT);
        if self.topic() == Topic::List {
            // A list may take long, and a second attempt beside the first would only slow it down.
            return link.reply(calls, request, Repeat::Never, request::DEADLINE_MAX).await;
        }
        link.reply(calls, request, Repeat::Query, calls.node.limits.deadline).await
    }
}

/// Answers the question in `body`. `is_of_shard` is true if `caller` is another shard of this program.
pub(crate) async fn answer(
    calls: &Calls,
    caller: &str,
    is_of_shard: bool,
    body: Bytes,
) -> Result<Bytes, Fault> {
    let malformed = || Fault::invalid(format!("the body of `{NAME}` is malformed"));
    let question = Question::decode(body).map_err(|_| malformed())?;
    let journal = calls.commands.node.current_journal().await?;
    let upto = question.upto.min(journal.applied().get().0);
    let mut page = ReceiptPage { incarnation: journal.incarnation(), ..ReceiptPage::default() };

    match Topic::try_from(question.topic).map_err(|_| malformed())? {
        Topic::LastSeen => {
            let seen = super::last_seen(journal, caller, upto).await?;
            return Ok(serde_json::to_vec(&seen)
                .expect("a position can be written as JSON")
                .into());
        }
        Topic::List if is_of_shard => return list_page(calls, caller, question.after).await,
        Topic::List => {
            return Err(Fault::denied("only another shard may read the list of a shard"));
        }
        Topic::Latest => page.receipts = Direction::From.latest(journal, caller).await?,
        Topic::Receipts => {
            let key = Direction::From.key(caller, question.incarnation);
            let mut scan = ReceiptScan::new(journal, key, question.after, upto);
            scan.effects_max = PAGE_EFFECTS;
            while page.receipts.len() < PAGE_ITEMS
                && let Some(found) = scan.next().await?
            {
                if found.receipt.offset > question.offset {
                    page.receipts.push(found);
                }
            }
            page.upto = scan.search.after.0;
        }
    }
    Ok(page.encode_to_vec().into())
}

/// The jobs that this shard has sent to `shard`, without the first `skipped` ones.
async fn list_page(calls: &Calls, shard: &str, skipped: u64) -> Result<Bytes, Fault> {
    let link = calls.links.get(shard).map_err(Fault::internal)?;
    let known = ImportRecord::read(calls.journal(), shard).await?.incarnation;
    let description = link.describe(calls).await?;
    let mut list = by_callee::find(link, calls, &description, known).await?;
    add_own(&mut list, link, calls).await;

    let lost = list.jobs.len();
    let total = lost + list.undecided.len();
    let all = list.jobs.into_iter().chain(list.undecided);
    let items = all.skip(skipped as usize).take(PAGE_ITEMS).collect();
    let page = ListPage { items, lost, total, gaps: list.gaps };
    Ok(serde_json::to_vec(&page).expect("a list can be written as JSON").into())
}
