//! Finds the id under which a tenant's person is stored.
//!
//! The customer 17 of `acme` is `customer/17%@acme`. Earlier releases have stored people without their tenant. Such a
//! person belongs to the owner of the person's stream, like an aggregate.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_journal::Filter;
use catga_vocabulary::{
    Fault, Offset, StreamName, is_of_blind_index, owned_name, person_needs_tenant, person_record,
    split_owner,
};

use super::keys::RecordedPerson;
use super::shared::{SharedPeople, people_in};
use crate::base::race::yield_now;
use crate::base::tenant_rules::TenantScope;
use crate::command::streams::Streams;

/// The number of events in one read.
const PAGE: usize = 512;

impl Streams {
    /// The stored id of the person whom a transaction of `tenant` calls `id`.
    pub(crate) async fn person_to_use(
        &self,
        id: &Arc<str>,
        tenant: Option<&str>,
    ) -> Result<Arc<str>, Fault> {
        if !self.people_have_tenants() || is_of_blind_index(id) {
            return Ok(Arc::clone(id));
        }
        if let Some(tenant) = tenant {
            return self.person_of_tenant(id, tenant).await.map(Into::into);
        }
        if self.tenants.owner(&person_record(id)).await? == Some(None) {
            return Ok(Arc::clone(id));
        }
        Err(person_needs_tenant())
    }

    /// The stored id of the person whom an erasure within `scope` calls `id`. Only an operator has all tenants.
    pub(crate) async fn person_to_erase(
        &self,
        id: &str,
        scope: &TenantScope,
    ) -> Result<String, Fault> {
        self.node.check_tenant(scope.tenant())?;
        // An operator may give the stored id, which names its tenant.
        let (_, named_tenant) = split_owner(id);
        if named_tenant.is_some() || !self.node.has_tenants() {
            return Ok(id.to_owned());
        }
        if let Some(tenant) = scope.tenant() {
            // The tenant may have got its own person before the program declared its ids global.
            if !self.people_have_tenants() && !self.has_key(&owned_name(id, tenant)).await? {
                return Ok(id.to_owned());
            }
            return self.person_of_tenant(id, tenant).await;
        }

        let prefix = person_record(&owned_name(id, ""));
        let of_tenants = self.node.journal.records(prefix.as_str(), prefix.as_str(), 1).await?;
        let has_namesake = !of_tenants.records.is_empty();
        let needs_tenant = match scope {
            // No tenant can erase a shared person.
            TenantScope::All => has_namesake && self.tenants_sharing(id).await?.is_empty(),
            TenantScope::Of(_) => has_namesake || self.tenant_of_person(id).await?.is_some(),
        };
        if needs_tenant {
            let message = format!(
                "a tenant has a person `{id}`, and the erasure names no tenant; add `.tenant(…)` to its call, or \
                 `--tenant` to the command"
            );
            return Err(Fault::invalid(message).of_call());
        }
        Ok(id.to_owned())
    }

    /// The tenants that [share](super::shared) the person who is stored as `id`, without a tenant.
    pub(crate) async fn tenants_sharing(&self, id: &str) -> Result<BTreeSet<Arc<str>>, Fault> {
        if !self.people_have_tenants() || split_owner(id).1.is_some() || !self.has_key(id).await? {
            return Ok(BTreeSet::new());
        }
        Ok(self.shared_people(&[id]).await?.remove(id).unwrap_or_default())
    }

    /// The stream in which a saga of `tenant` finds the events of `stream`. It differs only for a person of that tenant.
    pub(crate) async fn stream_of_wait(
        &self,
        stream: StreamName,
        tenant: Option<&str>,
    ) -> Result<StreamName, Fault> {
        if let Some(tenant) = tenant
            && self.people_have_tenants()
            && let Some(id) = stream.as_str().strip_prefix(person_record("").as_str())
            && self
                .tenants
                .owner(&stream)
                .await?
                .is_none_or(|owner| owner.is_some_and(|owner| *owner != *tenant))
        {
            return Ok(person_record(&owned_name(id, tenant)));
        }
        Ok(stream)
    }

    /// The tenant of the person with this stored `id`.
    pub(crate) async fn tenant_of_person(&self, id: &str) -> Result<Option<Arc<str>>, Fault> {
        match split_owner(id) {
            (_, Some(tenant)) => Ok(Some(tenant.into())),
            _ if self.people_have_tenants() => {
                Ok(self.tenants.owner(&person_record(id)).await?.flatten())
            }
            _ => Ok(None),
        }
    }

    async fn person_of_tenant(&self, id: &str, tenant: &str) -> Result<String, Fault> {
        let owned = owned_name(id, tenant);
        match self.tenants.owner(&person_record(id)).await? {
            Some(Some(owner)) if *owner == *tenant => Ok(id.to_owned()),
            None | Some(Some(_)) => Ok(owned),
            Some(None) if self.has_key(&owned).await? => Ok(owned),
            // An erased person stays erased for each tenant that might be its owner.
            Some(None) if !self.has_key(id).await? => Ok(id.to_owned()),
            Some(None) => Err(Fault::denied(format!(
                "the person `{id}` belongs to no tenant; give it one with `node.tenants().assign_person(…)`. \
                 Only if every tenant may use and erase each person, declare `.person_ids_are_global()`"
            ))),
        }
    }

    async fn has_key(&self, id: &str) -> Result<bool, Fault> {
        Ok(matches!(self.people.recorded_person(id).await?, RecordedPerson::Known { .. }))
    }

    fn people_have_tenants(&self) -> bool {
        self.node.has_tenants() && !self.people.ids_are_global
    }

    /// Those of the people with these stored `ids` whose data is in the events of several tenants. It reads the history
    /// since the first of them was added.
    pub(crate) async fn shared_people(&self, ids: &[&str]) -> Result<SharedPeople, Fault> {
        let journal = &*self.node.journal;
        let end = journal.applied().get();
        let mut after = end;
        let mut people = SharedPeople::new();
        for id in ids {
            let stream = person_record(id);
            let page = journal.stream_page(&stream, Offset::ZERO, 1).await?;
            let Some(added) = page.events.first() else { continue };
            after = after.min(added.meta.position.offset);
            let owner = self.tenants.owner(&stream).await?.flatten();
            people.insert((*id).to_owned(), owner.into_iter().collect());
        }

        while after < end {
            yield_now().await;
            let page = journal.page(after, &Filter::All, PAGE).await?;
            for event in &page.events {
                let ids: Vec<String> = people_in(&event.payload).collect();
                for id in ids {
                    if let Some(tenants) = people.get_mut(&id) {
                        let event = self.tenants.with_owner(event).await?;
                        tenants.extend(event.meta.tenant.clone());
                    }
                }
            }
            after = page.upto;
        }
        people.retain(|_, tenants| tenants.len() > 1);
        Ok(people)
    }
}
