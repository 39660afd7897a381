//! Authenticates the client of a route, checks its grants, and counts it against the rates.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use catga_runtime::APPLICATION_PREFIX;
use catga_vocabulary::Fault;
use catga_vocabulary::key_owners::GUEST;

use super::{Access, AccessError, Policy, cross_site};
use crate::auth::callers::{Proof, Throttle, bearer};
use crate::auth::challenge;
use crate::auth::layer_recheck::Admission;
use crate::auth::rates::RouteLimits;
use crate::auth::session_cookie::SessionCookie;
use crate::auth::slots::Slot;
use crate::request::call_headers::CallHeaders;
use crate::response::problem::FAULT_TEXTS;
use crate::{Principal, Problem};

/// How often the credential of a silent stream is rechecked. It is also checked before each message.
pub(crate) const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Prevents a busy loop if each recheck returns a slightly later expiry.
const RECHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The grant that admits a scraper to the metrics and the status.
pub(crate) const METRICS_GRANT: &str = "catga:metrics";

/// The grant that makes a caller an application.
pub(crate) const APPLICATION_GRANT: &str = "catga:application";

/// The clients that a route admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// All clients, with or without a credential.
    Anyone,
    /// Authenticated callers, or all clients if the server has no authentication.
    Callers,
    /// As `Callers`, and the admin token.
    CallersAndOperators,
    /// As `Operators`, and callers with [`METRICS_GRANT`].
    Monitors,
    /// The admin token, and callers with the operator grant.
    Operators,
}

impl Audience {
    /// True if the total rate and the limit of concurrent requests apply. The other audiences are those of built-in
    /// pages and of operators.
    pub(crate) fn has_total_limits(self) -> bool {
        matches!(self, Self::Anyone | Self::Callers)
    }
}

/// The sender of an admitted request.
#[derive(Clone, Debug)]
pub(crate) enum AdmittedClient {
    Anonymous,
    /// The client sent the admin token.
    Operator,
    Caller(Principal, Proof),
}

impl AdmittedClient {
    pub(crate) fn caller(&self) -> Option<&Principal> {
        if let Self::Caller(caller, _) = self { Some(caller) } else { None }
    }

    /// Makes the client the sender of a call.
    pub(crate) fn write_to(&self, call: &mut CallHeaders, access: &Access) {
        match self {
            Self::Caller(caller, _) => caller.write_to(call.context_mut()),
            Self::Anonymous if access.callers.is_some() => {
                call.set_key_owner(GUEST);
                call.require_long_key();
            }
            Self::Anonymous | Self::Operator => {}
        }
    }
}

/// Authenticates and authorizes the requests of one route.
pub(crate) struct Guard {
    pub(crate) access: Arc<Access>,
    audience: Audience,
    /// The name of the route in error messages.
    subject: String,
    /// A caller needs all of these grants.
    pub(crate) grants: Vec<String>,
    /// True if a caller without a tenant is refused.
    needs_tenant: bool,
    limits: RouteLimits,
    /// True if the total rate and the limit of concurrent requests apply.
    has_total_limits: bool,
    /// True if every request is anonymous, whatever credential it has.
    ignores_credentials: bool,
    /// True if a successful response sets or clears a session cookie.
    changes_cookie: bool,
}

impl Guard {
    pub(crate) fn new(access: &Arc<Access>, audience: Audience) -> Self {
        let mut grants = Vec::new();
        let mut limits = RouteLimits::default();
        if audience == Audience::Operators {
            grants.extend(access.operator_grant.clone());
        } else {
            limits = access.rates.of_all_routes.clone();
        }
        Self {
            access: Arc::clone(access),
            audience,
            subject: "this route".to_owned(),
            grants,
            needs_tenant: access.has_tenants && audience == Audience::Callers,
            limits,
            has_total_limits: audience.has_total_limits(),
            ignores_credentials: false,
            changes_cookie: false,
        }
    }

    /// Admits applications. They have no rate limit, since each carries the requests of all its users. The total
    /// limits leave them out too: a refused step or compensation would hold up work that has been accepted.
    pub(crate) fn of_applications(access: &Arc<Access>) -> Self {
        let subject = "an export".to_owned();
        let grants = vec![APPLICATION_GRANT.to_owned()];
        Self {
            subject,
            grants,
            needs_tenant: false,
            limits: RouteLimits::default(),
            has_total_limits: false,
            ..Self::new(access, Audience::Callers)
        }
    }

    /// Admits the clients that `policy` allows for the message `name`. The route's own rates do not apply yet.
    pub(crate) fn of_route(access: &Arc<Access>, name: &str, policy: &Policy) -> Self {
        let mut guard = Self::new(access, policy.audience());
        guard.subject = format!("`{name}`");
        guard.grants.extend_from_slice(&policy.grants);
        guard.needs_tenant &= !policy.is_for_any_tenant;
        guard.ignores_credentials = policy.is_anonymous;
        guard.changes_cookie = policy.cookie.is_some();
        guard
    }

    /// Adds the rate limits of a route, on top of the server-wide limits.
    pub(crate) fn with_rates_of(mut self, policy: &Policy) -> Self {
        self.access.rates.add(&mut self.limits, policy.rate, policy.rate_per_tenant);
        self
    }

    pub(crate) fn is_for_operators(&self) -> bool {
        self.audience == Audience::Operators
    }

    /// The response to `fault`, with as much of its text as the clients of this route may read.
    pub(crate) fn problem(&self, fault: &Fault, has_key: bool, trace: u128) -> Problem {
        let is_caller =
            (self.access.knows_callers || self.access.has_layers) && !self.is_for_operators();
        FAULT_TEXTS.sync_scope(self.access.fault_texts, || {
            if is_caller {
                Problem::fault_for_caller(fault, has_key, trace)
            } else {
                Problem::fault(fault, has_key, trace)
            }
        })
    }

    /// Makes a problem with the status 401 name the schemes that this route takes. By itself it names `Bearer`.
    pub(crate) fn name_schemes(&self, response: &mut Response) {
        let Access { callers: Some(callers), admin_token, operator_grant, .. } = &*self.access
        else {
            return;
        };
        if response.status() != StatusCode::UNAUTHORIZED
            || response.extensions().get::<Problem>().is_none()
            || (self.is_for_operators() && operator_grant.is_none())
        {
            return;
        }
        let is_for_users = matches!(self.audience, Audience::Anyone | Audience::Callers);
        let takes_bearer = callers.may_take_bearer() || (admin_token.is_some() && !is_for_users);
        challenge::name_schemes(response.headers_mut(), takes_bearer, callers.own_schemes());
    }

    /// True if the guard has nothing to check, so every request is admitted as anonymous.
    pub(crate) fn is_idle(&self) -> bool {
        self.needs_no_credential()
            && self.limits.is_empty()
            && self.access.rates.total.is_none()
            && self.access.principal.is_none()
    }

    fn needs_no_credential(&self) -> bool {
        self.access.callers.is_none() && self.audience != Audience::Operators
    }

    /// Authenticates and authorizes a request, and counts it against the rates.
    pub(crate) async fn admit(&self, request: &Parts) -> Result<AdmittedClient, AccessError> {
        let sender = self.identify(request).await?;
        self.admit_as(sender, request)
    }

    /// True if the route needs no caller.
    pub(super) fn admits_anyone(&self) -> bool {
        self.audience == Audience::Anyone
    }

    /// Authenticates a request, and counts a wrong credential.
    pub(super) async fn identify(&self, request: &Parts) -> Result<AdmittedClient, AccessError> {
        if self.changes_cookie {
            cross_site::check_login(request)?;
        }
        if self.ignores_credentials {
            // A forged request gains nothing here, since the user's cookie is not read.
            return Ok(AdmittedClient::Anonymous);
        }
        let Access { callers, rates, .. } = &*self.access;
        let was_checked = AtomicBool::new(false);
        let throttle = || {
            rates.check_failures(request).inspect(|()| was_checked.store(true, Ordering::Relaxed))
        };
        let sender = self.authenticate(request, &throttle).await;
        match (callers, &sender) {
            (Some(_), Err(AccessError::Unauthenticated(_) | AccessError::InvalidCookie(..))) => {
                rates.count_failure(request, was_checked.load(Ordering::Relaxed))?;
            }
            (_, Ok(AdmittedClient::Caller(..))) => {
                cross_site::check(request, callers.as_ref()).await?;
            }
            _ => {}
        }
        sender.map_err(|error| match error {
            AccessError::Unauthenticated(why) if bearer(&request.headers).is_some() => {
                AccessError::InvalidToken(why)
            }
            AccessError::InvalidCookie(why, name)
                if self.admits_anyone() || self.changes_cookie =>
            {
                AccessError::SessionEnded(why, SessionCookie::new(name).clearing())
            }
            // The user must log in anyway. A removal could arrive after that login, and end the new session.
            AccessError::InvalidCookie(why, _) => AccessError::Unauthenticated(why),
            AccessError::AuthenticatorFailed(why, fault) => {
                AccessError::AuthenticatorFailed(why, self.access.fault_texts.logged(&fault))
            }
            other => other,
        })
    }

    /// Authorizes a request, and counts it against the rates.
    pub(super) fn admit_as(
        &self,
        admitted: AdmittedClient,
        request: &Parts,
    ) -> Result<AdmittedClient, AccessError> {
        let rates = &self.access.rates;
        self.authorize(&admitted, request)?;
        let caller = admitted.caller();
        if rates.total.is_some() && self.counts_in_total(caller, &request.headers) {
            rates.count_with_total(&self.limits, caller, request)?;
        } else if !matches!(admitted, AdmittedClient::Operator) {
            rates.count(&self.limits, caller, request)?;
        }
        Ok(admitted)
    }

    /// Takes a slot for an admitted request. It is an empty one if no limit applies.
    ///
    /// A refused request no longer counts against any rate, since its caller is told to retry.
    pub(crate) async fn take_slot(
        &self,
        caller: Option<&Principal>,
        request: &Parts,
    ) -> Result<Slot, AccessError> {
        match &self.access.slots {
            Some(slots) if self.counts_in_total(caller, &request.headers) => {
                let slot = Box::pin(slots.take()).await;
                if slot.is_err() {
                    self.access.rates.give_back_with_total(&self.limits, caller, request);
                }
                slot
            }
            _ => Ok(Slot::default()),
        }
    }

    /// True if the total limits apply. An operator is exempt, even at a route that does not ask for the admin token.
    fn counts_in_total(&self, caller: Option<&Principal>, headers: &HeaderMap) -> bool {
        let Access { admin_token, operator_grant, .. } = &*self.access;
        let is_operator = match caller {
            Some(caller) => {
                operator_grant.as_ref().is_some_and(|grant| caller.grants.contains(grant))
            }
            None if self.ignores_credentials => false,
            None => admin_token.as_ref().is_some_and(|token| token.verify(headers).is_ok()),
        };
        self.has_total_limits && !is_operator
    }

    /// Completes once the credential in `request` no longer authenticates `caller` with all its grants.
    pub(crate) async fn credential_ended(
        &self,
        mut caller: Principal,
        request: &Parts,
        interval: Duration,
    ) {
        let host = &self.access.host;
        loop {
            let left = caller.until.map(|until| until.as_millis().saturating_sub(host.wall_ms()));
            let left = left.map_or(Duration::MAX, Duration::from_millis);
            host.sleep(left.clamp(RECHECK_INTERVAL_MIN, interval)).await;
            let Some(found) = self.recheck(&caller, request).await else { return };
            caller = found;
        }
    }

    /// Authenticates `request` again. None if its caller has changed, or has lost a grant.
    pub(crate) async fn recheck(&self, caller: &Principal, request: &Parts) -> Option<Principal> {
        if let Some(admission) = Admission::of(request) {
            if !admission.holds_for(request).await {
                return None;
            }
            if let Some(passed) = admission.passed() {
                if let Some(found) = self.identify_as(caller, &passed).await {
                    admission.confirm_caller();
                    return Some(found);
                }
                // The layers have named the caller in the first repetition, and no longer do: its session has ended.
                if self.identify_as(caller, &*admission.repeated()?).await.is_some() {
                    return None;
                }
            }
        }
        self.identify_as(caller, request).await
    }

    async fn identify_as(&self, caller: &Principal, request: &Parts) -> Option<Principal> {
        let callers = self.access.callers.as_ref()?;
        let (found, _) = callers.identify(request, &|| Ok(())).await.ok().flatten()?;
        let has_grants = caller.grants.iter().all(|grant| found.grants.contains(grant));
        (found.id == caller.id && found.tenant == caller.tenant && has_grants).then_some(found)
    }

    async fn authenticate(
        &self,
        request: &Parts,
        throttle: Throttle<'_>,
    ) -> Result<AdmittedClient, AccessError> {
        let Access { callers, admin_token, operator_grant, .. } = &*self.access;
        if self.audience != Audience::Callers
            && let Some(token) = admin_token
        {
            match token.verify(&request.headers) {
                Ok(()) => return Ok(AdmittedClient::Operator),
                Err(why) if self.audience == Audience::Operators && operator_grant.is_none() => {
                    return Err(AccessError::unauthenticated(why));
                }
                Err(_) => {}
            }
        }
        let Some(callers) = callers else {
            let reader = self.access.principal.as_ref();
            if let Some(principal) = reader.and_then(|reader| reader.read(&request.headers)) {
                self.check_is_user(&principal)?;
                cross_site::check(request, None).await?;
            }
            return Ok(AdmittedClient::Anonymous);
        };
        let Some((caller, proof)) = callers.identify(request, throttle).await? else {
            return Ok(AdmittedClient::Anonymous);
        };
        self.check_is_user(&caller.id)?;
        Ok(AdmittedClient::Caller(caller, proof))
    }

    /// Handlers and layers could not tell a user with such an id from an application, and the two would share keys.
    fn check_is_user(&self, id: &str) -> Result<(), AccessError> {
        if self.access.has_calls && id.starts_with(APPLICATION_PREFIX) {
            Err(AccessError::Denied(format!(
                "the id of the caller begins with `{APPLICATION_PREFIX}`, which is reserved for calls between applications"
            )))
        } else {
            Ok(())
        }
    }

    fn authorize(&self, admitted: &AdmittedClient, request: &Parts) -> Result<(), AccessError> {
        let subject = &self.subject;
        let lacks = |grant: &str, all: &[String]| {
            let why = format!("{subject} needs the grant `{grant}`");
            match bearer(&request.headers) {
                Some(_) => AccessError::InsufficientScope(why, all.to_vec()),
                None => AccessError::Denied(why),
            }
        };
        match admitted {
            AdmittedClient::Operator => Ok(()),
            AdmittedClient::Anonymous
                if self.audience == Audience::Anyone || self.needs_no_credential() =>
            {
                Ok(())
            }
            AdmittedClient::Anonymous => {
                let advice = self.access.callers.as_ref().map(|callers| callers.advice());
                let advice = advice.as_deref().unwrap_or("send the admin token");
                Err(AccessError::Unauthenticated(format!("{subject} needs a caller: {advice}")))
            }
            AdmittedClient::Caller(..)
                if self.audience == Audience::Operators && self.access.operator_grant.is_none() =>
            {
                Err(AccessError::Denied(format!("{subject} needs the admin token")))
            }
            AdmittedClient::Caller(caller, _) if self.audience == Audience::Monitors => {
                let mut grants =
                    self.access.operator_grant.as_deref().into_iter().chain([METRICS_GRANT]);
                if grants.any(|grant| caller.grants.contains(grant)) {
                    return Ok(());
                }
                Err(lacks(METRICS_GRANT, &[METRICS_GRANT.to_owned()]))
            }
            AdmittedClient::Caller(caller, _) => {
                match self.grants.iter().find(|grant| !caller.grants.contains(grant)) {
                    Some(grant) => Err(lacks(grant, &self.grants)),
                    None if self.needs_tenant && caller.tenant.is_none() => {
                        Err(AccessError::Denied(format!(
                            "{subject} needs a caller with a tenant: use a credential that has one. The service \
                             gives tenants with `Tokens::tenant` or `Principal::with_tenant`, and admits other \
                             callers with `.any_tenant()`"
                        )))
                    }
                    None => Ok(()),
                }
            }
        }
    }
}
