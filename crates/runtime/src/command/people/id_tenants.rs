//! Reports an id that two tenants use: it is one person, so the erasure by either destroys the data of both.
//!
//! The event that has added a person names the first tenant, so the check holds across nodes and restarts.

use std::collections::HashMap;
use std::sync::Arc;

use catga_core::{Context, person_record};
use parking_lot::Mutex;
use uuid::Uuid;
use uuid::fmt::{Hyphenated, Simple};

use crate::FindingCode;
use crate::base::context::NodeContext;

/// The most people whose tenant is cached.
const PEOPLE_MAX: usize = 4096;

/// The first tenant of each person.
#[derive(Debug, Default)]
pub(crate) struct IdTenants(Mutex<HashMap<Arc<str>, Arc<str>>>);

impl IdTenants {
    /// Notes that the current call uses the recorded person `id`.
    pub(super) async fn note(&self, node: &NodeContext, id: &Arc<str>) {
        let Some(tenant) = Context::current().tenant.filter(|_| !has_uuid(id)) else { return };
        let Some(first) = self.first(node, id, &tenant).await else { return };
        if first != tenant && !names(id, &first) && !names(id, &tenant) {
            let message = format!(
                "the tenants `{first}` and `{tenant}` use one person id, so an erasure destroys the data of both; add \
                 the tenant, as in `tx.person(&(tenant, id))`, or if it is one person, call \
                 `.person_ids_are_global()` on the builder"
            );
            node.findings
                .warn(FindingCode::PersonIdShared.finding(message).with("between", "tenants"));
        }
    }

    /// The tenant that has added the person, or else the first one that was `current`. None if the history cannot be
    /// read, which must not fail the call.
    async fn first(
        &self,
        node: &NodeContext,
        id: &Arc<str>,
        current: &Arc<str>,
    ) -> Option<Arc<str>> {
        if let Some(first) = self.0.lock().get(id) {
            return Some(first.clone());
        }
        let events = node.journal.stream(&person_record(id)).await.ok()?.events;
        let first = events.first().and_then(|it| it.meta.tenant.as_ref()).unwrap_or(current);
        let mut cached = self.0.lock();
        if cached.len() == PEOPLE_MAX {
            cached.clear();
        }
        Some(cached.entry(id.clone()).or_insert_with(|| first.clone()).clone())
    }
}

/// Equal UUIDs are no coincidence.
fn has_uuid(id: &str) -> bool {
    let mut parts =
        [Hyphenated::LENGTH, Simple::LENGTH].into_iter().flat_map(|len| id.as_bytes().windows(len));
    parts.any(|part| Uuid::try_parse_ascii(part).is_ok())
}

/// True if `tenant` is one of several parts of `id`.
fn names(id: &str, tenant: &str) -> bool {
    id != tenant && id.split('/').any(|part| part == tenant)
}
