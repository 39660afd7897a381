//! The OpenAPI security schemes and requirements.

use serde_json::Value;
use utoipa::openapi::security::{ApiKey, ApiKeyValue, Http, HttpAuthScheme, SecurityScheme};

use crate::Role;
use crate::auth::access::{Access, Audience, METRICS_GRANT, Policy};
use crate::auth::passes::PASS_HEADER;
use crate::schema::json::object;

/// The name of the security scheme of the admin token.
const OPERATORS: &str = "operators";

/// The name of the security scheme of passes.
const PASSES: &str = "dashboardPass";

pub(super) struct Security<'a> {
    access: &'a Access,
    callers: Vec<(String, SecurityScheme)>,
}

impl<'a> Security<'a> {
    pub(super) fn of(access: &'a Access) -> Self {
        let callers = access.callers.as_ref().map(|callers| callers.schemes());
        Self { access, callers: callers.unwrap_or_default() }
    }

    /// The credentials for a route of the program. The empty alternative makes them optional (OpenAPI 3.1, 4.8.10).
    pub(super) fn of_route(&self, policy: &Policy) -> Vec<Value> {
        let is_optional = policy.has_optional_caller();
        let audience = if is_optional { Audience::Callers } else { policy.audience() };
        let mut alternatives = self.required(audience, &policy.grants);
        if policy.fields.token.is_some() {
            self.keep_tokens(&mut alternatives);
        }
        if is_optional {
            alternatives.insert(0, object! {});
        }
        alternatives
    }

    /// Removes the credentials that `token_is` refuses from `alternatives`, which has one for each kind of caller. If
    /// only API keys could fill the field, all stay, since an empty list would describe an open route.
    fn keep_tokens(&self, alternatives: &mut Vec<Value>) {
        let Some(callers) = &self.access.callers else { return };
        if callers.token_schemes().any(|is_token| is_token) {
            let mut are_tokens = callers.token_schemes();
            alternatives.retain(|_| are_tokens.next() == Some(true));
        }
    }

    /// The credentials that admit `audience`, with the grants as role names (OpenAPI 3.1, 4.8.30).
    pub(super) fn required(&self, audience: Audience, grants: &[String]) -> Vec<Value> {
        let mut all = Vec::new();
        let none: &[String] = &[];
        if self.access.admin_token.is_some()
            && !matches!(audience, Audience::Anyone | Audience::Callers)
        {
            all.push(object! { OPERATORS: none });
        }
        let mut admit_callers = |grants: &[String]| {
            all.extend(self.callers.iter().map(|(name, _)| object! { name: grants }));
        };
        match audience {
            Audience::Anyone | Audience::Operators => {}
            Audience::Callers => admit_callers(grants),
            Audience::CallersAndOperators => admit_callers(none),
            Audience::Monitors => admit_callers(&[METRICS_GRANT.to_owned()]),
        }
        if matches!(audience, Audience::Monitors | Audience::Operators)
            && let Some(grant) = &self.access.operator_grant
        {
            admit_callers(std::slice::from_ref(grant));
        }
        all
    }

    /// A pass with at least this role.
    pub(super) fn pass(role: Role) -> Value {
        object! { PASSES: [role.as_str()] }
    }

    pub(super) fn schemes(self) -> impl Iterator<Item = (String, SecurityScheme)> + use<> {
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        let operators = self.access.admin_token.is_some().then(|| (OPERATORS.to_owned(), bearer));
        let description =
            "A pass of the dashboard. Each route names its least role: viewer, reader or operator";
        let pass = ApiKey::Header(ApiKeyValue::with_description(PASS_HEADER, description));
        let passes =
            self.access.has_operators().then(|| (PASSES.to_owned(), SecurityScheme::ApiKey(pass)));
        self.callers.into_iter().chain(operators).chain(passes)
    }
}
