//! Subresources of objects: one row with name, objects, methods and handler for each. To add one,
//! write a handler and a row. Access is authorized like that to the object, with the subresource
//! among the [`Attributes`](steersman_apiserver::access::attributes::Attributes). Discovery lists the subresources
//! in the schema of their kind.

use crate::call::{Call, ResponseFuture};
use crate::request_metrics::{MAX_SUBRESOURCES, SubresourceLabel};
use crate::routing::endpoint::{ANY, GET, POST, has_method};
use crate::wire::body::Body;
use http::{Method, Response};
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::Kind;

/// A subresource: a row of [`SUBRESOURCES`].
pub(crate) struct Subresource {
    /// Path below the object, and label in the request metrics.
    name: &'static str,
    /// Objects that have it.
    owners: Owners,
    /// Methods that it has. All others get 405.
    methods: &'static [Method],
    pub(crate) handler: for<'a> fn(Call<'a>, &'a Address, Body) -> ResponseFuture<'a>,
}

/// Objects that have a subresource.
enum Owners {
    /// Objects of the kinds whose schema lists it.
    Listed,
    /// Objects of all kinds.
    All,
    /// Objects that accept messages.
    Workers,
}

static SUBRESOURCES: &[Subresource] = &[
    Subresource {
        name: "status",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::HEAD, Method::PUT, Method::PATCH],
        handler: |call, address, body| Box::pin(part(call, address, body)),
    },
    Subresource {
        name: "approval",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::HEAD, Method::PUT, Method::PATCH],
        handler: |call, address, body| Box::pin(part(call, address, body)),
    },
    Subresource {
        name: "finalize",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::HEAD, Method::PUT],
        handler: |call, address, body| Box::pin(part(call, address, body)),
    },
    Subresource {
        name: "scale",
        owners: Owners::Listed,
        methods: ANY,
        handler: |call, address, body| Box::pin(call.scale(address, body)),
    },
    Subresource {
        name: "binding",
        owners: Owners::Listed,
        methods: POST,
        handler: |call, address, body| Box::pin(call.bind(address, body)),
    },
    Subresource {
        name: "eviction",
        owners: Owners::Listed,
        methods: POST,
        handler: |call, address, body| Box::pin(call.evict(address, body)),
    },
    Subresource {
        name: "log",
        owners: Owners::Listed,
        methods: GET,
        handler: |call, address, _| Box::pin(async move { call.log(address).await }),
    },
    Subresource {
        name: "token",
        owners: Owners::Listed,
        methods: POST,
        handler: |call, address, body| Box::pin(call.request_token(address, body)),
    },
    Subresource {
        name: "exec",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::POST],
        handler: |call, address, _| Box::pin(async move { call.exec_or_attach(address).await }),
    },
    Subresource {
        name: "attach",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::POST],
        handler: |call, address, _| Box::pin(async move { call.exec_or_attach(address).await }),
    },
    Subresource {
        name: "portforward",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::POST],
        handler: |call, address, _| Box::pin(async move { call.port_forward(address).await }),
    },
    Subresource {
        name: "proxy",
        owners: Owners::Listed,
        methods: &[
            Method::GET,
            Method::HEAD,
            Method::POST,
            Method::PUT,
            Method::PATCH,
            Method::DELETE,
            Method::OPTIONS,
        ],
        handler: |call, address, body| Box::pin(async move { call.proxy(address, body).await }),
    },
    Subresource {
        name: "ephemeralcontainers",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::HEAD, Method::PUT, Method::PATCH],
        handler: |call, address, body| Box::pin(part(call, address, body)),
    },
    Subresource {
        name: "resize",
        owners: Owners::Listed,
        methods: &[Method::GET, Method::HEAD, Method::PUT, Method::PATCH],
        handler: |call, address, body| Box::pin(part(call, address, body)),
    },
    Subresource {
        name: "explain",
        owners: Owners::All,
        methods: GET,
        handler: |call, address, _| Box::pin(call.explain(address)),
    },
    Subresource {
        name: "history",
        owners: Owners::All,
        methods: GET,
        handler: |call, address, _| Box::pin(async move { call.history(address).await }),
    },
    Subresource {
        name: "ask",
        owners: Owners::Workers,
        methods: POST,
        handler: |call, address, body| Box::pin(call.message(address, body)),
    },
    Subresource {
        name: "send",
        owners: Owners::Workers,
        methods: POST,
        handler: |call, address, body| Box::pin(call.message(address, body)),
    },
];

/// Reads or writes a part of an object.
async fn part(call: Call<'_>, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
    match *call.method {
        Method::PUT => call.update(address, body).await,
        Method::PATCH => call.patch(address, body).await,
        _ => call.get(address).await,
    }
}

fn is_listed(address: &Address) -> bool {
    address.wire.has_subresource(&address.subresource)
}

impl Subresource {
    fn belongs_to(&self, address: &Address) -> bool {
        match self.owners {
            Owners::Listed => is_listed(address),
            Owners::All => true,
            Owners::Workers => matches!(address.kind, Kind::Pod | Kind::Service),
        }
    }
}

/// Returns the subresource of an address.
///
/// # Errors
/// If the object does not have it, or not with this method.
pub(crate) fn find(address: &Address, method: &Method) -> Result<&'static Subresource, Failure> {
    let row = SUBRESOURCES.iter().find(|row| row.name == address.subresource && row.belongs_to(address));
    match row {
        Some(row) if has_method(row.methods, method) => Ok(row),
        _ if is_listed(address) => Err(Failure::method_not_allowed()),
        _ if address.wire.custom().is_some() => Err(ApiError::NotFound(address.partial_key()).into()),
        _ => Err(Failure::no_such_path()),
    }
}

/// Returns the label of a subresource in the request metrics; an empty name is the object itself.
pub(crate) fn label(name: &str) -> SubresourceLabel {
    const { assert!(SUBRESOURCES.len() < MAX_SUBRESOURCES - 1, "raise MAX_SUBRESOURCES") };
    if name.is_empty() {
        return SubresourceLabel::NONE;
    }
    let row = SUBRESOURCES.iter().zip(1..).find(|(row, _)| row.name == name);
    row.map_or(SubresourceLabel::OTHER, |(row, counter)| SubresourceLabel { counter, name: row.name })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use steersman_kubernetes::schema::KINDS;

    #[test]
    fn every_listed_subresource_has_a_row() {
        let names: BTreeSet<&str> = SUBRESOURCES.iter().map(|row| row.name).collect();
        assert_eq!(names.len(), SUBRESOURCES.len(), "names are unique");
        for kind in KINDS {
            for listed in kind.subresources {
                assert!(names.contains(listed.name), "{}/{} has no handler", kind.plural, listed.name);
            }
        }
    }

    #[test]
    fn labels_are_bounded() {
        assert_eq!(label("").name, "");
        assert_eq!(label("status").name, "status");
        assert_eq!(label("made-up"), SubresourceLabel::OTHER);
    }
}
