//! Warns if two tenants use the same person id.
//!
//! If the tenants `acme` and `globex` both call `tx.person("17")`, they get one person with one key. An erasure by
//! either tenant then destroys the data of both.
//!
//! The first tenant is read from the event that added the person, so the check works across nodes and restarts.

use std::collections::HashMap;
use std::sync::Arc;

use catga_core::{Context, person_record};
use parking_lot::Mutex;
use uuid::Uuid;
use uuid::fmt::{Hyphenated, Simple};

use crate::FindingCode;
use crate::base::context::NodeContext;

/// The cache holds at most this many people. A full cache is emptied.
const PEOPLE_MAX: usize = 4096;

/// A cache that maps a person's id to the first tenant that has used it.
#[derive(Debug, Default)]
pub(crate) struct IdTenants(Mutex<HashMap<Arc<str>, Arc<str>>>);

impl IdTenants {
    /// Notes that the current call uses the existing person `id`. Raises a finding if another tenant has used that id
    /// first.
    pub(super) async fn note(&self, node: &NodeContext, id: &Arc<str>) {
        let Some(tenant) = Context::current().tenant else { return };
        // Do not report a UUID. Two tenants never pick the same one by accident, so they do mean the same person.
        if has_uuid(id) {
            return;
        }
        let Some(first) = self.first_tenant(node, id, &tenant).await else { return };

        // An id that names its tenant, such as `acme/17`, cannot be shared by accident either.
        if first != tenant && !names_tenant(id, &first) && !names_tenant(id, &tenant) {
            let message = format!(
                "the tenants `{first}` and `{tenant}` use one person id, so an erasure destroys the data of both; add \
                 the tenant, as in `tx.person(&(tenant, id))`, or if it is one person, call \
                 `.person_ids_are_global()` on the builder"
            );
            let finding = FindingCode::PersonIdShared.finding(message);
            node.findings.warn(finding.with("between", "tenants"));
        }
    }

    /// The tenant that has added the person `id`. `current` is the caller's tenant. If the person was added without a
    /// tenant, the first caller that this node sees counts instead.
    ///
    /// Returns `None` instead of an error if the person's events cannot be read, since this check must not fail the
    /// call.
    async fn first_tenant(
        &self,
        node: &NodeContext,
        id: &Arc<str>,
        current: &Arc<str>,
    ) -> Option<Arc<str>> {
        if let Some(first) = self.0.lock().get(id) {
            return Some(first.clone());
        }

        let events = node.journal.stream(&person_record(id)).await.ok()?.events;
        let added_by = events.first().and_then(|added| added.meta.tenant.as_ref());
        let first = added_by.unwrap_or(current);

        let mut cached = self.0.lock();
        if cached.len() == PEOPLE_MAX {
            cached.clear();
        }
        // Another call may have cached a tenant during the read above. That entry stays.
        Some(cached.entry(id.clone()).or_insert_with(|| first.clone()).clone())
    }
}

/// True if `id` contains a UUID, with or without hyphens.
fn has_uuid(id: &str) -> bool {
    let lengths = [Hyphenated::LENGTH, Simple::LENGTH];
    let mut windows = lengths.into_iter().flat_map(|length| id.as_bytes().windows(length));
    windows.any(|window| Uuid::try_parse_ascii(window).is_ok())
}

/// True if `id` has several parts, and `tenant` is one of them.
fn names_tenant(id: &str, tenant: &str) -> bool {
    id != tenant && id.split('/').any(|part| part == tenant)
}
