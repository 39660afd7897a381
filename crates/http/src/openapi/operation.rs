use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use catga_runtime::{Inventory, Node, check_key_retention};
use catga_vocabulary::{DomainError, RejectionKind};
use utoipa::ToSchema;

use crate::auth::access::Policy;
use crate::openapi::job_name::JobName;
use crate::openapi::route_path::{has_shape, path_faults, path_params};
use crate::request::fields::Fields;
use crate::response::page::is_page;
use crate::response::reply;
use crate::schema::reply_schema::SchemaSource;
use crate::schema::type_schema::{TypeSchema, Usage};

/// The code and the kind of each rejection of a message, if its error type lists them.
pub(crate) type Rejections = Option<&'static [(&'static str, RejectionKind)]>;

/// What the handler of a command does with an idempotency key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handler {
    /// It takes a `Tx` or is a saga, and runs once for each key.
    Recorded,
    /// It runs for each request.
    Plain,
    /// Only other nodes or another application know.
    Elsewhere,
}

impl Handler {
    pub(crate) fn of(message: &str, node: &Node) -> Self {
        match Inventory::of(node).requests.get(message).map(|declared| declared.handler) {
            Some("transaction" | "saga") => Self::Recorded,
            Some("plain") => Self::Plain,
            _ => Self::Elsewhere,
        }
    }
}

/// What the program has said about a route.
#[derive(Default)]
pub(crate) struct RouteOptions {
    pub(crate) method: Method,
    pub(crate) is_command: bool,
    pub(crate) operation: Option<String>,
    pub(crate) summary: Option<String>,
    pub(crate) creates: bool,
    pub(crate) is_live: bool,
    pub(crate) policy: Policy,
    pub(crate) key_retention: Option<Duration>,
    pub(crate) ignores_unknown_fields: bool,
    pub(crate) version_field: Option<String>,
    pub(crate) job: Option<JobName>,
}

impl RouteOptions {
    pub(crate) fn new(method: Method) -> Self {
        Self { is_command: method != Method::GET, method, ..Self::default() }
    }
}

/// The OpenAPI description of a message's route, and what is validated at startup.
pub(crate) struct Operation {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) name: String,
    pub(crate) summary: Option<String>,
    pub(crate) is_command: bool,
    /// False if the fields are in the query string.
    pub(crate) has_body: bool,
    pub(crate) creates: bool,
    pub(crate) is_live: bool,
    /// True if the reply is a `Paged` or a `TwoWayPaged`.
    pub(crate) is_paged: bool,
    pub(crate) policy: Policy,
    pub(crate) key_retention: Option<Duration>,
    pub(crate) ignores_unknown_fields: bool,
    /// The field of a command that takes the version of `If-Match`.
    pub(crate) version_field: Option<String>,
    /// Where callers get the answer, if the node handles the message by a saga.
    pub(crate) answer_path: Option<String>,
    /// Set if the route serves the status of jobs.
    pub(crate) job: Option<JobName>,
    /// The name of the message.
    pub(crate) message: &'static str,
    /// Whether a service of a node handles the message.
    pub(crate) is_handled_by: fn(&Node) -> bool,
    /// The schema of the message.
    pub(crate) schema: TypeSchema,
    pub(crate) fields: Arc<Fields>,
    /// The Rust names of the fields that `fields` may lack.
    pub(crate) annotated_fields: &'static [&'static str],
    /// None for `()`, whose response has no body.
    pub(crate) reply: Option<TypeSchema>,
    pub(crate) rejections: Rejections,
    /// Known once the routes have their node.
    pub(crate) handler: Handler,
}

/// What an operation takes from the type of its message.
struct MessageType {
    name: &'static str,
    schema: fn(Usage) -> TypeSchema,
    schema_name: fn() -> Cow<'static, str>,
    has_reply: bool,
    reply: fn(SchemaSource, Usage) -> TypeSchema,
    reply_source: SchemaSource,
    is_handled_by: fn(&Node) -> bool,
    annotated_fields: &'static [&'static str],
    retired: &'static [&'static str],
    rejections: Rejections,
}

impl Operation {
    pub(crate) fn of<M>(path: &str, route: &RouteOptions, reply_source: SchemaSource) -> Self
    where
        M: catga_vocabulary::Request + ToSchema,
    {
        let message = MessageType {
            name: M::NAME,
            schema: TypeSchema::of::<M>,
            schema_name: M::name,
            has_reply: !reply::is_empty::<M::Reply>(),
            reply: TypeSchema::from_source::<M::Reply>,
            reply_source,
            is_handled_by: Node::handles::<M>,
            annotated_fields: M::ANNOTATED_FIELDS,
            retired: M::RETIRED,
            rejections: <M::Error as DomainError>::REJECTIONS,
        };
        Self::new(path, route, &message)
    }

    fn new(path: &str, route: &RouteOptions, message: &MessageType) -> Self {
        let has_body = route.method != Method::GET;
        let body = if route.ignores_unknown_fields { Usage::OpenBody } else { Usage::Body };
        let schema = (message.schema)(if has_body { body } else { Usage::Other });
        let description = schema.root["description"].as_str();
        let summary = description.and_then(|text| text.lines().next()).map(ToOwned::to_owned);
        let mut fields = Fields::of(&schema);
        fields.retired = message.retired;
        Self {
            is_live: route.is_live,
            is_paged: is_page(&(message.reply_source.name)()),
            method: route.method.clone(),
            path: path.to_owned(),
            name: route.operation.clone().unwrap_or_else(|| (message.schema_name)().into_owned()),
            summary: route.summary.clone().or(summary),
            is_command: route.is_command,
            has_body,
            creates: route.creates,
            policy: route.policy.clone(),
            key_retention: route.key_retention,
            ignores_unknown_fields: route.ignores_unknown_fields,
            version_field: route.version_field.clone(),
            answer_path: None,
            job: route.job.clone(),
            message: message.name,
            is_handled_by: message.is_handled_by,
            fields: Arc::new(fields),
            annotated_fields: message.annotated_fields,
            schema,
            reply: message.has_reply.then(|| (message.reply)(message.reply_source, Usage::Other)),
            rejections: message.rejections,
            handler: Handler::Elsewhere,
        }
    }

    /// The names in the braces of the path.
    pub(crate) fn path_params(&self) -> Vec<&str> {
        path_params(&self.path).collect()
    }

    /// The required fields, if the message is an object of fields.
    pub(crate) fn required(&self) -> Option<Vec<String>> {
        let is_required = |name: &&String| self.has_body || !self.fields.shape(name).is_list();
        let required = self.fields.required.iter().filter(is_required).cloned().collect();
        // A message without known fields may be a map.
        (self.fields.is_object && !self.fields.by_name.is_empty()).then_some(required)
    }

    /// True if this operation shadows a built-in operation with this name or path in OpenAPI.
    pub(crate) fn hides(&self, name: &str, path: &str) -> bool {
        self.name == name || has_shape(&self.path, path)
    }

    fn version_fault(&self) -> Option<String> {
        let name = self.version_field.as_deref()?;
        let message = self.message;
        if self.answer_path.is_some() {
            Some("a saga has no single commit at which `if_match` could hold; remove it".to_owned())
        } else if !self.fields.by_name.get(name).is_some_and(|field| field.shape.integer) {
            Some(format!("`if_match` needs an integer, and `{message}` has no such field `{name}`"))
        } else {
            let mut others = path_params(&self.path).chain(self.policy.fields.names());
            let why =
                || format!("the path or the caller sets `{name}`, which `if_match` names too");
            others.any(|other| other == name).then(why)
        }
    }

    /// Adds the errors of this route to `faults`.
    pub(crate) fn faults(&self, faults: &mut Vec<String>) {
        let Self { method, path, message, .. } = self;
        let of_path = path_faults(path);
        let is_path_valid = of_path.is_empty();
        faults.extend(of_path);
        let mut add = |why: &str| faults.push(format!("{method} {path}: {why}"));
        let of_retention = self.key_retention.and_then(|time| match self.answer_path {
            Some(_) => Some("the key of a saga never expires; remove `remembered`".to_owned()),
            None => check_key_retention(time).err(),
        });
        let of_job = self.job.as_ref().and_then(|job| job.fault(&self.path_params()));
        for why in [of_retention, self.version_fault(), of_job].iter().flatten() {
            add(why);
        }
        if self.answer_path.is_some() && self.policy.new_token_field().is_some() {
            add(&format!(
                "a saga would store the token of `.sets_cookie(…)`; handle `{message}` with a `Tx`"
            ));
        }
        if self.is_live && self.has_body {
            add("a live query needs `get`; remove `.live()`");
        }
        let root = self.schema.resolved(&self.schema.root);
        if self.ignores_unknown_fields && root["additionalProperties"] == false {
            add(&format!(
                "`.ignore_unknown_fields()` contradicts `#[serde(deny_unknown_fields)]` of \
                 `{message}`; remove one"
            ));
        }
        if !is_path_valid || self.fields.by_name.is_empty() {
            return;
        }
        for name in self.path_params() {
            if !self.fields.takes(name) {
                let fields: Vec<_> = self.fields.by_name.keys().map(String::as_str).collect();
                add(&format!(
                    "`{message}` has no field `{name}`; its fields are {}",
                    fields.join(", ")
                ));
            }
        }
    }
}
