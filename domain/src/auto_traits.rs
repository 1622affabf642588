//! Explicit `Send` and `Sync` implementations for [`Object`]. Their only purpose is to save compile time.
//!
//! rustc derives both traits by visiting every field of every kind. In an `async_trait` method it cannot cache the
//! result (rust-lang/rust#87012), so it repeats the work for each type that contains an object. With an explicit
//! implementation, it stops at `Object`.

#![allow(unsafe_code, reason = "marker traits whose conditions the compiler checks below")]

use crate::Object;

// SAFETY: each variant has one field, and the compiler checks below that it is `Send`.
unsafe impl Send for Object {}
// SAFETY: each variant has one field, and the compiler checks below that it is `Sync`.
unsafe impl Sync for Object {}

macro_rules! check_variants {
    ($($kind:ident => $group:literal $version:literal $api:literal $plural:literal $singular:literal
        [$($short:literal),*] [$($category:literal),*] $namespaced:literal $served:literal;)*) => {
        const _: fn(&Object) -> &(dyn Send + Sync) = |object| match object {
            $(Object::$kind(field) => field,)*
            Object::Dynamic(field) => field,
        };
    };
}
crate::kind::with_kinds!(check_variants);
