//! The OpenAPI security schemes and requirements.

use utoipa::openapi::path::Operation;
use utoipa::openapi::schema::ComponentsBuilder;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};

use crate::auth::access::{Access, Audience, METRICS_GRANT};

/// The name of the security scheme of the admin token.
const OPERATORS: &str = "operators";

pub(super) struct Security<'a> {
    access: &'a Access,
    callers: Vec<(String, SecurityScheme)>,
}

impl<'a> Security<'a> {
    pub(super) fn of(access: &'a Access) -> Self {
        let callers = access.callers.as_ref().map(|callers| callers.schemes());
        Self { access, callers: callers.unwrap_or_default() }
    }

    /// Lists the credentials that `operation` accepts, with the grants as role names (OpenAPI 3.1, 4.8.30).
    pub(super) fn require(
        &self,
        mut operation: Operation,
        audience: Audience,
        grants: &[String],
    ) -> Operation {
        let Access { admin_token, operator_grant, .. } = self.access;
        let callers = |grants: &[String]| -> Vec<_> {
            let names = self.callers.iter().map(|(name, _)| name);
            names.map(|name| SecurityRequirement::new(name, grants)).collect()
        };
        let operators = admin_token.iter().map(|_| SecurityRequirement::new(OPERATORS, [""; 0]));
        let any_of: Vec<_> = match (audience, operator_grant) {
            (Audience::Anyone, _) => Vec::new(),
            (Audience::Callers, _) => callers(grants),
            (Audience::CallersAndOperators, _) => operators.chain(callers(&[])).collect(),
            (Audience::Monitors, grant) => {
                let grants = [METRICS_GRANT.to_owned()].into_iter().chain(grant.clone());
                operators.chain(grants.flat_map(|grant| callers(&[grant]))).collect()
            }
            (Audience::Operators, None) => operators.collect(),
            (Audience::Operators, Some(grant)) => {
                operators.chain(callers(std::slice::from_ref(grant))).collect()
            }
        };
        operation.security = (!any_of.is_empty()).then_some(any_of);
        operation
    }

    pub(super) fn add_schemes(self, components: ComponentsBuilder) -> ComponentsBuilder {
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        let operators = self.access.admin_token.is_some().then(|| (OPERATORS.to_owned(), bearer));
        let schemes = self.callers.into_iter().chain(operators);
        schemes.fold(components, |components, (name, it)| components.security_scheme(name, it))
    }
}
