//! Makes a struct of each declared section.

macro_rules! sections {
    ($($name:ident {
        $($field:ident: $type:ty = $kind:expr, $meaning:literal;)*
        $([$inner:ident]: $inner_type:ty;)*
    })*) => {$(
        /// A section of settings, each with its parsed value and its origin.
        #[derive(Clone, Debug)]
        #[non_exhaustive]
        pub struct $name {
            $(#[doc = $meaning] pub $field: crate::Setting<$type>,)*
            $(#[doc = "An inner section."] pub $inner: $inner_type,)*
        }

        impl $name {
            pub(crate) fn declare(prefix: &str) -> Self {
                Self {
                    $($field: $kind.declare(prefix, stringify!($field), $meaning),)*
                    $($inner: <$inner_type>::declare(&format!("{prefix}{}.", stringify!($inner))),)*
                }
            }

            pub(crate) fn load(&mut self, source: &mut dyn FnMut(&mut dyn crate::setting::Loadable)) {
                $(source(&mut self.$field);)*
                $(self.$inner.load(source);)*
            }

            /// Returns this section with the values of `variables`. It reads only the variable of each setting, such
            /// as `PORT`, and no file.
            #[must_use]
            pub fn read(&self, variables: &catga_host::Environment) -> Self {
                let mut section = self.clone();
                section.load(&mut |setting| crate::setting::load_variable(setting, variables));
                section
            }

            /// The settings of this section and of its inner sections.
            pub fn all(&self) -> Vec<&crate::AnySetting> {
                [vec![$(&*self.$field),*], $(self.$inner.all(),)*].concat()
            }
        }
    )*};
}

pub(crate) use sections;
