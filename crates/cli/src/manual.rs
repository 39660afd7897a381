//! Tests the examples in the pages for operators.

#[doc = include_str!("../../../docs/operate/operating.md")]
struct Operating;

#[doc = include_str!("../../../docs/operate/operating-sagas.md")]
struct OperatingSagas;
