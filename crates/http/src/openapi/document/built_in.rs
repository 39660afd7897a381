use axum::http::Method;
use utoipa::openapi::path::{Operation, OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};
use utoipa::openapi::{Content, RefOr, Required};

use super::{CLUSTER_TAG, Schemas, in_path, problem_response, response, text, trace_context};
use crate::Role;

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
    /// The schema of the response's body, if it has one.
    pub(crate) reply: Option<fn(&mut Schemas) -> RefOr<Schema>>,
}

/// A parameter in the query string.
pub(crate) struct QueryParam {
    pub(crate) name: &'static str,
    pub(crate) kind: Type,
    pub(crate) description: &'static str,
}

impl BuiltIn {
    pub(super) fn describe(&self, problem: &RefOr<Schema>, schemas: &mut Schemas) -> Operation {
        let reply = self.reply.map(|reply| reply(schemas));
        let mut builder = OperationBuilder::new()
            .operation_id(Some(self.name))
            .summary(Some(self.summary))
            .tag(CLUSTER_TAG)
            .response(self.status, response(self.answer, reply));
        for (name, description) in self.params {
            let param = in_path(name).description(Some(*description)).schema(Some(text()));
            builder = builder.parameter(param);
        }
        for QueryParam { name, kind, description } in self.query {
            let schema = ObjectBuilder::new().schema_type(kind.clone()).build();
            let param = ParameterBuilder::new()
                .name(*name)
                .parameter_in(ParameterIn::Query)
                .required(Required::False)
                .description(Some(*description))
                .schema(Some(Schema::Object(schema)));
            builder = builder.parameter(param);
        }
        if self.takes_body {
            let object = Schema::Object(ObjectBuilder::new().schema_type(Type::Object).build());
            let body =
                RequestBodyBuilder::new().content("application/json", Content::new(Some(object)));
            builder = builder.request_body(Some(body.required(Some(Required::True)).build()));
        }
        if self.for_operators {
            builder = builder
                .parameter(trace_context())
                .response("4XX", problem_response("The request was rejected", problem))
                .response("5XX", problem_response("The node cannot serve the request", problem));
        }
        builder.build()
    }
}
