//! Authentication and authorization.

mod api_keys;
mod browsers;
mod closed;
pub(crate) mod issuer;
mod real_issuers;
mod several;
mod startup;
mod tenant_field;
mod tenants;
mod tokens;
