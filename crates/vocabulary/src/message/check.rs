use crate::{Fault, FieldFault};

/// All invalid fields that [`Message::check`](crate::Message::check) has found.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// #[derive(Command, Serialize, Deserialize)]
/// #[command(name = "order.place", check = check_order)]
/// struct Place { quantity: u32 }
///
/// fn check_order(place: &Place, faults: &mut FieldFaults) {
///     faults.require(place.quantity > 0, "quantity", "must be at least 1");
/// }
///
/// let mut faults = FieldFaults::default();
/// check_order(&Place { quantity: 0 }, &mut faults);
/// assert!(!faults.is_empty());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldFaults(Vec<FieldFault>);

impl FieldFaults {
    /// Adds an invalid field.
    ///
    /// ```
    /// # use catga_vocabulary::FieldFaults;
    /// let (quantity, mut faults) = (0, FieldFaults::default());
    /// if quantity == 0 {
    ///     faults.add("quantity", "must be at least 1");
    /// }
    /// let fault = faults.into_fault().expect("the quantity is invalid");
    /// assert_eq!(fault.message(), "quantity: must be at least 1");
    /// ```
    #[cold]
    pub fn add(&mut self, field: impl Into<String>, what: impl Into<String>) {
        let field = field.into();
        let what = what.into();
        self.0.push(FieldFault { field, what });
    }

    /// Adds an invalid field unless the condition `holds`.
    pub fn require(&mut self, holds: bool, field: &str, what: &str) {
        if !holds {
            self.add(field, what);
        }
    }

    /// True if all fields are valid.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The invalid fields, in the order in which they were added.
    pub fn into_vec(self) -> Vec<FieldFault> {
        self.0
    }

    /// A fault that names all invalid fields; none if there is none.
    #[inline]
    pub fn into_fault(self) -> Option<Fault> {
        (!self.0.is_empty()).then(|| Fault::invalid_fields(self.0))
    }
}
