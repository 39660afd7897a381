use serde::Serialize;

/// An invalid header, field or body of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct Invalid {
    /// The invalid header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) header: Option<&'static str>,
    /// The invalid field, such as `items[2].unitPrice`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) field: Option<String>,
    /// What is wrong with it.
    pub(crate) detail: String,
    /// True if the request cannot be read at all, as with a body that is not JSON. False for a wrong value.
    #[serde(skip)]
    pub(crate) is_malformed: bool,
}

impl Invalid {
    #[cold]
    pub(crate) fn header(header: &'static str, detail: impl Into<String>) -> Self {
        Self { header: Some(header), field: None, detail: detail.into(), is_malformed: true }
    }

    #[cold]
    pub(crate) fn field(field: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { header: None, field: Some(field.into()), detail: detail.into(), is_malformed: false }
    }

    /// The error for a client that sets a server-filled field.
    #[cold]
    pub(crate) fn filled(field: &str) -> Self {
        Self::field(field, "is taken from the credential; leave it out")
    }

    /// The error for a parameter of the query string in another encoding.
    #[cold]
    pub(crate) fn not_utf8(field: &str) -> Self {
        Self { is_malformed: true, ..Self::field(field, "is not percent-encoded UTF-8") }
    }

    #[cold]
    pub(crate) fn misspelt(name: &str, field: &str) -> Self {
        Self::field(name, format!("must be spelt `{field}`"))
    }

    #[cold]
    pub(crate) fn body(detail: impl Into<String>) -> Self {
        Self { header: None, field: None, detail: detail.into(), is_malformed: false }
    }

    /// The error for a body that is not JSON, or a path that is not UTF-8.
    #[cold]
    pub(crate) fn malformed(detail: impl Into<String>) -> Self {
        Self { is_malformed: true, ..Self::body(detail) }
    }

    /// The header or field and what is wrong, in one sentence.
    pub(crate) fn sentence(&self) -> String {
        match (self.header, &self.field) {
            (Some(name), _) => format!("{name}: {}", self.detail),
            (None, Some(name)) => format!("{name}: {}", self.detail),
            (None, None) => self.detail.clone(),
        }
    }
}
