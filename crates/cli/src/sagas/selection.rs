//! Selects one saga or several, and repairs them.

use catga_operator_api::sagas::FoundSagas;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use hyper::StatusCode;
use serde_json::json;

use super::{SagaName, SeenSaga, group_id, parameter};
use crate::Done;
use crate::failure::CommandError;
use crate::node::{NodeApi, expect, rejection};
use crate::operator::{Target, encoded};

/// One saga, or several of a command.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// The name of its command, such as `order.place`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    command: String,
    /// Its key, as `list` shows it. Write `--` before a key that begins with `-`.
    #[arg(required_unless_present_any = ["all_paused", "cause"])]
    key: Option<String>,
    /// All paused sagas of the command; with --principal, only that caller's sagas.
    #[arg(long, conflicts_with = "key")]
    all_paused: bool,
    /// All sagas of this group, as `groups` shows it. Only `retry` works without --seen and --count.
    #[arg(long, value_name = "ID", conflicts_with_all = ["key", "all_paused"], value_parser = NonEmptyStringValueParser::new())]
    cause: Option<String>,
    /// The `seen` of the group. Sagas that have joined it or moved on since then are left as they are.
    #[arg(long = "seen", value_name = "MOMENT", requires = "count", conflicts_with_all = ["key", "all_paused"], value_parser = NonEmptyStringValueParser::new())]
    moment: Option<String>,
    /// The `count` of the group. Do nothing if it has more sagas.
    #[arg(long, value_name = "NUMBER", requires = "moment", conflicts_with_all = ["key", "all_paused"])]
    count: Option<usize>,
    /// Do nothing unless the saga still has this version, which `show` prints.
    #[arg(long = "version", value_name = "NUMBER", conflicts_with_all = ["all_paused", "cause"])]
    seen: Option<u64>,
    /// The caller to whom the key belongs, if `list` shows one.
    #[arg(long)]
    principal: Option<String>,
}

impl Selection {
    pub(super) async fn repair(self, request: &str, reason: Option<&str>, target: &Target) -> Done {
        if self.key.is_none() {
            return self.repair_all(request, reason, target).await;
        }
        let Self { command, key, principal, seen, .. } = self;
        let saga =
            SeenSaga { name: SagaName { command, key: key.unwrap_or_default(), principal }, seen };
        target.change(saga.call(request, reason), &format!("recorded `{request}` for {saga}")).await
    }

    /// Repairs all selected sagas. Skips a saga to which the request does not apply, and stops at other errors.
    async fn repair_all(&self, request: &str, reason: Option<&str>, target: &Target) -> Done {
        if self.cause.is_some() && self.moment.is_none() && request != "retry" {
            return Err(format!(
                "`{request}` cannot be undone, and the group may have changed; \
                 add --seen and --count, as `sagas groups` shows them"
            )
            .into());
        }
        let mut node = target.connect().await?;
        let mut sagas = self.selected(&mut node).await?;
        let found = sagas.len();
        let Some(changed) = self.count.unwrap_or(found).checked_sub(found) else {
            return Err(
                format!("changed nothing: the group has {found} sagas, more than --count").into()
            );
        };
        sagas.retain(|saga| self.principal.is_none() || saga.name.principal == self.principal);
        if sagas.is_empty() && changed == 0 {
            let command = &self.command;
            return Err(if self.all_paused {
                format!("found no paused saga of `{command}`; see `sagas list`")
            } else {
                format!("found no saga of `{command}` in this group; see `sagas groups`")
            }
            .into());
        }
        let mut recorded = 0;
        let mut rejected = Vec::new();
        let count = sagas.len() + changed;
        for saga in sagas {
            let stopped = |why: CommandError| {
                why.within(&format!("stopped at {saga}, after {recorded} of {count}"))
            };
            let answer =
                node.send_as_operator(saga.call(request, reason)).await.map_err(stopped)?;
            if answer.status == StatusCode::CONFLICT {
                rejected.push(rejection(&answer).detail);
            } else {
                expect(answer, StatusCode::NO_CONTENT).map_err(stopped)?;
                recorded += 1;
            }
        }
        let mut report = json!({ "recorded": recorded, "rejected": rejected });
        if changed > 0 {
            report["changed"] = changed.into();
            rejected.push(format!("left as they are, since they have changed: {changed}"));
        }
        target.output.write(&report, || {
            format!("recorded `{request}` for {recorded} of {count} sagas\n{}", rejected.join("\n"))
        })?;
        Ok(rejected.is_empty())
    }

    /// The sagas of all callers.
    async fn selected(&self, node: &mut NodeApi) -> Result<Vec<SeenSaga>, CommandError> {
        let filter = match self.cause.as_deref().map(group_id::split) {
            Some((cause, prefix)) => {
                let key = parameter("key", prefix.as_deref());
                format!("cause={}&command={}{key}", encoded(cause), encoded(&self.command))
            }
            None => "state=paused".to_owned(),
        };
        let seen = parameter("seen", self.moment.as_deref());
        let mut sagas = Vec::new();
        let mut next = Some(String::new());
        while let Some(from) = next {
            let path = format!("/cluster/sagas?{filter}{seen}&from={}", encoded(&from));
            let page = node.get::<FoundSagas>(&path).await?.body;
            for saga in page.items {
                if saga.summary.command == self.command.trim() {
                    sagas.push(SeenSaga::listed(saga.summary));
                }
            }
            next = page.next;
        }
        Ok(sagas)
    }
}
