use axum::http::Method;
use serde_json::{Value, json};

use super::parameters::{self, in_query, text, trace_context};
use super::responses::response;
use super::security::Security;
use super::{CLUSTER_TAG, Document};
use crate::Role;
use crate::auth::access::Audience;
use crate::schema::built_in::Named;
use crate::schema::json::object;

/// The OpenAPI description of a route that is not a message.
pub(crate) struct BuiltIn {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) name: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) for_operators: bool,
    /// The least role of a pass. `None` admits no pass.
    pub(crate) role: Option<Role>,
    /// The name and the description of each path parameter.
    pub(crate) params: &'static [(&'static str, &'static str)],
    /// The parameters in the query string, which are all optional.
    pub(crate) query: &'static [QueryParam],
    /// True if the request has a JSON object as its body.
    pub(crate) takes_body: bool,
    /// The status of a successful response.
    pub(crate) status: &'static str,
    pub(crate) answer: &'static str,
    pub(crate) reply: Reply,
}

/// The body of a successful response.
#[derive(Clone, Copy)]
pub(crate) enum Reply {
    Empty,
    /// Any object.
    Object,
    Named(Named),
}

/// A parameter in the query string.
pub(crate) struct QueryParam {
    pub(crate) name: &'static str,
    kind: ParamType,
    pub(crate) description: &'static str,
}

enum ParamType {
    Text,
    Flag,
    /// A whole number from 0 on.
    Count,
    /// A whole number from 1 to this one.
    UpTo(u64),
}

impl QueryParam {
    pub(crate) const fn text(name: &'static str, description: &'static str) -> Self {
        Self { name, kind: ParamType::Text, description }
    }

    pub(crate) const fn flag(name: &'static str, description: &'static str) -> Self {
        Self { name, kind: ParamType::Flag, description }
    }

    pub(crate) const fn count(name: &'static str, description: &'static str) -> Self {
        Self { name, kind: ParamType::Count, description }
    }

    pub(crate) const fn up_to(name: &'static str, most: u64, description: &'static str) -> Self {
        Self { name, kind: ParamType::UpTo(most), description }
    }
}

impl ParamType {
    fn schema(&self) -> Value {
        match self {
            Self::Text => text(),
            Self::Flag => object! { "type": "boolean" },
            Self::Count => object! { "type": "integer", "minimum": 0 },
            Self::UpTo(most) => object! { "type": "integer", "minimum": 1, "maximum": most },
        }
    }
}

impl BuiltIn {
    /// The defaults of a route for operators. Each route sets its texts, and its role if it admits passes.
    pub(crate) const FOR_OPERATORS: Self = Self {
        method: Method::GET,
        path: "",
        name: "",
        summary: "",
        for_operators: true,
        role: None,
        params: &[],
        query: &[],
        takes_body: false,
        status: "200",
        answer: "",
        reply: Reply::Empty,
    };

    pub(super) fn add_to(&self, document: &mut Document<'_>) {
        let mut parameters = parameters::of_path(self.path, |_| text());
        for parameter in &mut parameters {
            if let Some((_, text)) = self.params.iter().find(|(name, _)| parameter["name"] == *name)
            {
                parameter["description"] = json!(text);
            }
        }
        let query = self.query.iter();
        parameters.extend(query.map(|parameter| {
            in_query(parameter.name, parameter.description, parameter.kind.schema())
        }));
        parameters.extend(self.for_operators.then(trace_context));
        let audience =
            if self.for_operators { Audience::Operators } else { document.access.metrics };
        let mut security = document.security.required(audience, &[]);
        security.extend(self.role.map(Security::pass));
        let can_fail = self.for_operators || !security.is_empty();
        let mut responses = if can_fail { document.built_in_problems() } else { json!({}) };
        let reply = match self.reply {
            Reply::Empty => None,
            Reply::Object => Some(object! { "type": "object" }),
            Reply::Named(named) => Some(document.components.built_in(named)),
        };
        responses[self.status] = response(self.answer, reply);
        let media = object! { "schema": object! { "type": "object" } };
        let content = object! { "application/json": media };
        let described = object! {
            "operationId": self.name,
            "tags": [CLUSTER_TAG],
            "summary": self.summary,
            "parameters": parameters,
            "requestBody": self.takes_body.then(|| object! { "required": true, "content": content }),
            "responses": responses,
            "security": security,
        };
        document.add(&self.method, self.path, described);
    }
}
