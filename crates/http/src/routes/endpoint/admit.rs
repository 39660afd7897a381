//! The first stage of a request: decides whether it may run, and for which caller.

use std::sync::Arc;

use axum::http::request::Parts;
use catga_runtime::Node;
use catga_vocabulary::key_owners::{GUEST, OF_CLIENT};

use super::CallError;
use crate::auth::access::{AdmittedClient, Guard};
use crate::auth::principal::PrincipalReader;
use crate::auth::slots::Slot;
use crate::openapi::operation::Operation;
use crate::request::call_headers::CallHeaders;
use crate::request::preconditions;
use crate::routes::Assembly;

#[derive(Clone)]
pub(super) struct Admitter {
    node: Node,
    pub(super) guard: Arc<Guard>,
    pub(super) principal: Option<PrincipalReader>,
    admits_guests: bool,
    /// True if the route has a body, and no field for the version of `If-Match`.
    refuses_preconditions: bool,
    starts_saga: bool,
}

impl Admitter {
    pub(super) fn new(operation: &Operation, assembly: &Assembly) -> Self {
        let Operation { message, policy, .. } = operation;
        let Assembly { node, access, settings, .. } = assembly;
        Self {
            node: node.clone(),
            guard: Arc::new(Guard::of_route(access, message, policy).with_rates_of(policy)),
            principal: policy.principal(settings.principal.as_ref()),
            admits_guests: access.admits_guests(policy),
            refuses_preconditions: operation.has_body && operation.version_field.is_none(),
            starts_saga: operation.answer_path.is_some(),
        }
    }

    /// Admits the same clients to the answer of a saga. The route's rates do not apply, since no saga starts.
    pub(super) fn for_answers(&self, operation: &Operation) -> Self {
        let guard = Guard::of_route(&self.guard.access, operation.message, &operation.policy);
        Self {
            guard: Arc::new(guard),
            refuses_preconditions: false,
            starts_saga: false,
            ..self.clone()
        }
    }

    /// Returns the client, and the request's slot within the limit of concurrent requests.
    pub(super) async fn admit(
        &self,
        parts: &Parts,
        headers: &mut CallHeaders,
    ) -> Result<(AdmittedClient, Slot), CallError> {
        let client = self.admit_client(parts, headers).await?;
        if self.refuses_preconditions && headers.is_conditional {
            preconditions::refuse_all(&parts.headers)?;
        }
        if self.starts_saga {
            headers.allow_async();
            headers.generate_saga_key(self.node.is_shard())?;
        }
        let slot = self.guard.take_slot(client.caller(), parts).await?;
        Ok((client, slot))
    }

    /// Authenticates and authorizes the client, and makes it the caller in `headers`.
    pub(super) async fn admit_client(
        &self,
        parts: &Parts,
        headers: &mut CallHeaders,
    ) -> Result<AdmittedClient, CallError> {
        let client = if self.guard.is_idle() {
            AdmittedClient::Anonymous
        } else {
            // Boxed, so that it does not enlarge the future of a server without callers.
            Box::pin(self.guard.admit(parts)).await?
        };
        client.write_to(headers, &self.guard.access);
        if let Some(principal) = &self.principal {
            headers.set_principal(principal.read(&parts.headers));
        }
        headers.is_guest = self.admits_guests && !headers.has_principal();
        if headers.is_guest && self.principal.is_some() {
            // Only the guests of a shard had their own keys in earlier releases.
            headers.set_key_owner(if self.node.is_shard() { GUEST } else { OF_CLIENT });
        }
        Ok(client)
    }
}
