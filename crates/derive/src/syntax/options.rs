//! Parses the options of an attribute: `name = "order.create", reply = Order`.

use proc_macro2::{Ident, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::ext::IdentExt;
use syn::parse::{Parse, ParseStream, Parser};
use syn::punctuated::Punctuated;
use syn::{Attribute, LitInt, LitStr, Meta, Path, Token, bracketed, parenthesized, token};

use crate::syntax::errors::Errors;
use crate::syntax::names::{did_you_mean, listed};

/// The supported and the parsed options of an attribute.
pub(crate) struct Options {
    /// The name of the attribute, for errors.
    attribute: &'static str,
    known: &'static [&'static str],
    /// The options in `known` that may be repeated.
    repeatable: &'static [&'static str],
    seen: Vec<String>,
    root: Option<Path>,
}

impl Options {
    pub(crate) fn new(attribute: &'static str, known: &'static [&'static str]) -> Self {
        Self { attribute, known, repeatable: &[], seen: Vec::new(), root: None }
    }

    pub(crate) fn repeatable(mut self, repeatable: &'static [&'static str]) -> Self {
        self.repeatable = repeatable;
        self
    }

    pub(crate) fn attribute(&self) -> &'static str {
        self.attribute
    }

    /// The root of all generated paths: `::catga`, unless `crate = "…"` overrides it.
    pub(crate) fn root(&self) -> TokenStream {
        or_default(&self.root, quote!(::catga))
    }

    /// True if the attribute has the option, even with an invalid value.
    pub(crate) fn has(&self, option: &str) -> bool {
        self.seen.iter().any(|seen| seen == option)
    }

    /// Parses the attributes of a derive among `attrs`.
    pub(crate) fn read_attributes(
        &mut self,
        attrs: &[Attribute],
        errors: &mut Errors,
        mut option: impl FnMut(&Ident, ParseStream) -> syn::Result<()>,
    ) {
        for attr in attrs {
            if !attr.path().is_ident(self.attribute) {
                continue;
            }
            match &attr.meta {
                Meta::List(list) => self.read(list.tokens.clone(), errors, &mut option),
                meta => errors.on(meta, format!("write `#[{}(…)]`", self.attribute)),
            }
        }
    }

    /// Calls `option` for each option in `tokens` to parse its value. Continues after an error.
    pub(crate) fn read(
        &mut self,
        tokens: TokenStream,
        errors: &mut Errors,
        mut option: impl FnMut(&Ident, ParseStream) -> syn::Result<()>,
    ) {
        let parser = |input: ParseStream| {
            while !input.is_empty() {
                if let Err(error) = self.read_one(input, &mut option) {
                    errors.push(error);
                    skip_to_comma(input)?;
                }
                if !input.is_empty() {
                    input.parse::<Token![,]>()?;
                }
            }
            Ok(())
        };
        if let Err(error) = parser.parse2(tokens) {
            errors.push(error);
        }
    }

    fn read_one(
        &mut self,
        input: ParseStream,
        option: &mut dyn FnMut(&Ident, ParseStream) -> syn::Result<()>,
    ) -> syn::Result<()> {
        let name = input.call(Ident::parse_any)?;
        let text = name.to_string();
        if text == "crate" {
            let path: LitStr = value(&name, input, "crate = \"path::to::catga\"")?;
            self.root = Some(path.parse()?);
        } else if !self.known.contains(&text.as_str()) {
            return Err(syn::Error::new(name.span(), self.unknown(&text)));
        } else {
            if self.seen.contains(&text) && !self.repeatable.contains(&text.as_str()) {
                return Err(syn::Error::new(name.span(), format!("`{text}` is given twice")));
            }
            self.seen.push(text);
            option(&name, input)?;
        }
        if input.is_empty() || input.peek(Token![,]) {
            Ok(())
        } else {
            Err(input.error(format!("expected `,` after the value of `{name}`")))
        }
    }

    fn unknown(&self, name: &str) -> String {
        let mut hint = did_you_mean(name, self.known.iter().copied());
        if hint.is_empty() {
            hint = format!("; its options are {}", listed(self.known.iter().copied()));
        }
        format!("`#[{}]` has no option `{name}`{hint}", self.attribute)
    }
}

/// The tokens of an option, or `default` without it.
pub(crate) fn or_default(option: &Option<impl ToTokens>, default: TokenStream) -> TokenStream {
    option.as_ref().map_or(default, ToTokens::to_token_stream)
}

fn skip_to_comma(input: ParseStream) -> syn::Result<()> {
    while !input.is_empty() && !input.peek(Token![,]) {
        input.parse::<TokenTree>()?;
    }
    Ok(())
}

/// Parses `(one, two)`; `like` is an example for the error.
pub(crate) fn list<T: Parse>(name: &Ident, input: ParseStream, like: &str) -> syn::Result<Vec<T>> {
    if !input.peek(token::Paren) {
        return Err(syn::Error::new(name.span(), format!("write `{like}`")));
    }
    let items;
    parenthesized!(items in input);
    let items = Punctuated::<T, Token![,]>::parse_terminated(&items)?;
    Ok(items.into_iter().collect())
}

/// Parses `= value`; `like` is an example for the error.
pub(crate) fn value<T: Parse>(name: &Ident, input: ParseStream, like: &str) -> syn::Result<T> {
    let wrong = |span| syn::Error::new(span, format!("write `{like}`"));
    if !input.peek(Token![=]) {
        return Err(wrong(name.span()));
    }
    input.parse::<Token![=]>()?;
    if input.is_empty() || input.peek(Token![,]) {
        return Err(wrong(name.span()));
    }
    let span = input.span();
    input.parse().map_err(|_| wrong(span))
}

/// Parses `= "text"`, a name that is stored or sent.
pub(crate) fn stored_name(name: &Ident, input: ParseStream, like: &str) -> syn::Result<LitStr> {
    let text: LitStr = value(name, input, like)?;
    let value = text.value();
    if value.is_empty() || value.contains(char::is_whitespace) {
        let message = format!("a name has at least one character and no whitespace: `{like}`");
        return Err(syn::Error::new(text.span(), message));
    }
    Ok(text)
}

/// Parses `= ["bonus", "lines.note"]`, the paths of stored fields and variants.
pub(crate) fn paths(name: &Ident, input: ParseStream) -> syn::Result<Vec<LitStr>> {
    struct Paths(Punctuated<LitStr, Token![,]>);

    impl Parse for Paths {
        fn parse(input: ParseStream) -> syn::Result<Self> {
            let paths;
            bracketed!(paths in input);
            Punctuated::parse_terminated(&paths).map(Self)
        }
    }

    let Paths(paths) = value(name, input, &format!("{name} = [\"bonus\", \"lines.note\"]"))?;
    Ok(paths.into_iter().collect())
}

/// Generates the constant `name` with `paths`, if there are any.
pub(crate) fn paths_constant(name: TokenStream, paths: &[LitStr]) -> Option<TokenStream> {
    (!paths.is_empty()).then(|| quote! { const #name: &'static [&'static str] = &[#(#paths),*]; })
}

/// Parses `= 1`, a version.
pub(crate) fn version(name: &Ident, input: ParseStream) -> syn::Result<LitInt> {
    let number: LitInt = value(name, input, "version = 1")?;
    match number.base10_parse::<u32>() {
        Ok(1..) => Ok(number),
        _ => {
            Err(syn::Error::new(number.span(), "versions are whole numbers from 1: `version = 1`"))
        }
    }
}

/// Parses `= "30d"`, a time of at most 100 years, into seconds.
pub(crate) fn seconds(name: &Ident, input: ParseStream) -> syn::Result<u64> {
    const DAY: u64 = 86_400;
    let like = format!("{name} = \"30d\"");
    let time: LitStr = value(name, input, &like)?;
    let text = time.value();
    let of_unit = |(unit, seconds): (char, u64)| {
        let digits =
            text.strip_suffix(unit).filter(|digits| digits.bytes().all(|b| b.is_ascii_digit()))?;
        digits.parse::<u64>().ok()?.checked_mul(seconds)
    };
    let seconds = [('s', 1), ('m', 60), ('h', 3_600), ('d', DAY)].into_iter().find_map(of_unit);
    seconds.filter(|seconds| *seconds <= 36_500 * DAY).ok_or_else(|| {
        let message = format!(
            "a time is a whole number with `s`, `m`, `h` or `d`, at most 36500 days: `{like}`"
        );
        syn::Error::new(time.span(), message)
    })
}

/// Parses `= Word`, one of `words`.
pub(crate) fn word(name: &Ident, input: ParseStream, words: &[&str]) -> syn::Result<Ident> {
    let like = format!("{name} = {}", words.join("` or `"));
    let word: Ident = value(name, input, &like)?;
    let text = word.to_string();
    if words.contains(&text.as_str()) {
        return Ok(word);
    }
    let hint = did_you_mean(&text, words.iter().copied());
    let message = format!("`{text}` is not one of {}{hint}", listed(words.iter().copied()));
    Err(syn::Error::new(word.span(), message))
}
