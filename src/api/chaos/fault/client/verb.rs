//! Verbs of Kubernetes' API.

/// Verb of a request to the API server, as in the rules of RBAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Update,
    Patch,
    Delete,
    DeleteCollection,
}

kvraft_text::impl_words!(Verb: Get = "get", List = "list", Watch = "watch", Create = "create",
    Update = "update", Patch = "patch", Delete = "delete", DeleteCollection = "deletecollection");

impl Verb {
    /// Verbs that a fault can select, and whose names do not also stand for a method of etcd.
    pub(super) const SELECTABLE: [Verb; 5] =
        [Verb::List, Verb::Create, Verb::Update, Verb::Patch, Verb::DeleteCollection];

    pub fn is_write(self) -> bool {
        !matches!(self, Verb::Get | Verb::List | Verb::Watch)
    }
}
