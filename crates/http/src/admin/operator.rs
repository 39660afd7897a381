//! Names the sender of a request to an operator route.

use std::sync::Arc;

use axum::http::request::Parts;
use catga_operator_api::passes::Pass;

use crate::{Caller, Role};

/// The sender of an admitted request to an operator route.
#[derive(Clone, Debug)]
pub(crate) struct Operator {
    /// The name of the pass, the id of the caller, or `admin-token`.
    pub(crate) name: Arc<str>,
    pub(crate) role: Role,
}

impl Operator {
    pub(crate) fn of(request: &Parts) -> Self {
        if let Some(pass) = request.extensions.get::<Pass>() {
            return Self { name: pass.name.as_str().into(), role: pass.role };
        }
        let name =
            Caller::of(request).map_or_else(|| "admin-token".into(), |caller| caller.id.clone());
        Self { name, role: Role::Operator }
    }
}
