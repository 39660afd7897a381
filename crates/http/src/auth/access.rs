//! Authorization. It owns the guard of each route: a request goes in, and an admitted client or a refusal comes out.

mod caller;
mod caller_fields;
mod cross_site;
mod error;
mod guard;
mod middleware;
mod policy;

use std::sync::Arc;

use axum::http::header::VARY;
use axum::response::Response;
use catga_host::Host;
use catga_runtime::FindingStore;
use catga_telemetry::{FaultTexts, NodeTracer};

pub use self::caller::Caller;
pub(crate) use self::caller_fields::{CallerFields, FilledField};
pub(crate) use self::error::AccessError;
pub(crate) use self::guard::{
    APPLICATION_GRANT, AdmittedClient, Audience, Guard, METRICS_GRANT, RECHECK_INTERVAL,
};
pub(crate) use self::middleware::{admit, guarded, within_slots};
pub(crate) use self::policy::{NEEDS_CALLERS, Policy};
use crate::AdminToken;
use crate::auth::callers::{Callers, Tenants};
use crate::auth::passes::Passes;
use crate::auth::principal::PrincipalReader;
use crate::auth::rates::RateLimiter;
use crate::auth::slots::Slots;
use crate::response::reply::keep_private;

/// The state shared by the guards of one server.
pub(crate) struct Access {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) tracer: Option<Arc<NodeTracer>>,
    pub(crate) fault_texts: FaultTexts,
    /// None if the server authenticates no callers.
    pub(crate) callers: Option<Callers>,
    pub(crate) rates: RateLimiter,
    /// None without a limit of concurrent requests.
    pub(crate) slots: Option<Arc<Slots>>,
    pub(crate) admin_token: Option<AdminToken>,
    pub(crate) passes: Arc<Passes>,
    /// The grant that makes a caller an operator.
    pub(crate) operator_grant: Option<String>,
    /// True if no two tenants have a caller with the same id.
    pub(crate) ids_are_global: bool,
    /// True if the server authenticates callers or reads their principal.
    pub(crate) knows_callers: bool,
    /// True if the program has declared that anyone may reach its routes.
    pub(crate) is_public: bool,
    /// True if the node separates tenants.
    pub(crate) has_tenants: bool,
    /// True if the program has tower layers, which may authenticate callers.
    pub(crate) has_layers: bool,
    /// True if only operators see the reasons of `/health`, even without callers.
    pub(crate) hides_reasons: bool,
    /// True if the node has an import or an export. No user may then have the id of an application.
    pub(crate) has_calls: bool,
    /// The function of `Routes::principal`.
    pub(crate) principal: Option<PrincipalReader>,
    /// Who may read OpenAPI and Swagger UI.
    pub(crate) api_page: Audience,
    /// Who may read the metrics and the status.
    pub(crate) metrics: Audience,
    /// The findings about the program's own authentication.
    pub(crate) findings: FindingStore,
}

impl Access {
    /// True if a route with `policy` serves guests: requests without a principal, from clients that the program does not
    /// trust.
    pub(crate) fn admits_guests(&self, policy: &Policy) -> bool {
        match policy.audience() {
            Audience::Operators => false,
            audience if self.callers.is_some() => audience == Audience::Anyone,
            _ => self.knows_callers || self.is_public,
        }
    }

    /// Whether the callers have tenants; `Never` on a server without callers.
    pub(crate) fn tenants_of_callers(&self) -> Tenants {
        self.callers.as_ref().map_or(Tenants::Never, Callers::tenants)
    }

    /// Keeps caches from giving a guest's response to a caller. `private` stops shared caches, of which many ignore
    /// `Vary`. `Vary` stops the cache of the browser in which the guest logs in.
    pub(crate) fn vary_by_credential(&self, response: &mut Response) {
        if let Some(callers) = &self.callers {
            response.headers_mut().append(VARY, callers.vary());
            keep_private(response);
        }
    }

    /// False if the routes for operators do not exist.
    pub(crate) fn has_operators(&self) -> bool {
        self.admin_token.is_some() || self.operator_grant.is_some()
    }
}
