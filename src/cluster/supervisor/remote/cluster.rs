//! Endpoints and members of a cluster on other machines.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use super::client_access::ClientAccess;
use super::place::{Place, RemoteOptions};
use kvraft_config::{Endpoint, HostPort};
use kvraft_control::{ControlError, NodeClient};
use kvraft_types::NodeId;

/// The supervisor's view of a cluster on other machines.
pub(crate) struct RemoteCluster {
    pub(crate) options: Rc<RemoteOptions>,
    /// Endpoints that are polled.
    pub(super) places: RefCell<BTreeMap<Endpoint, Rc<Place>>>,
    /// Endpoint of each member, where one is known.
    pub(crate) place_of: RefCell<BTreeMap<NodeId, Rc<Place>>>,
    /// Address of each member for its peers.
    pub(crate) hosts: RefCell<BTreeMap<NodeId, HostPort>>,
    /// True if the latest probe of the quorum was needed, and has succeeded.
    pub(crate) has_served_read: Cell<bool>,
    pub(crate) access: RefCell<ClientAccess>,
}

impl RemoteCluster {
    pub(crate) fn place(&self, node: NodeId) -> Result<Rc<Place>, String> {
        let place = self.place_of.borrow().get(&node).cloned();
        place.ok_or_else(|| "its address is unknown: add it to --endpoints".to_owned())
    }

    /// Connects to `node` for admin requests.
    pub async fn admin(&self, node: NodeId) -> Result<Rc<NodeClient>, ControlError> {
        let client = async { self.place(node)?.admin().await }.await;
        client.map_err(|why| ControlError::Unreachable { who: format!("node {node}"), why })
    }

    /// Returns the reason why `node` did not answer the last request.
    pub fn problem(&self, node: NodeId) -> Option<String> {
        self.place(node).map_or_else(Some, |place| place.problem())
    }

    /// Returns the place of `endpoint`, and creates it if it is new.
    pub(super) fn add(&self, endpoint: &Endpoint) -> Rc<Place> {
        let mut places = self.places.borrow_mut();
        let same = places.values().find(|it| it.endpoint.place() == endpoint.place()).cloned();
        same.unwrap_or_else(|| {
            let place = Rc::new(Place::new(endpoint.clone(), self.options.clone()));
            places.insert(endpoint.clone(), place.clone());
            place
        })
    }

    /// Returns the places that were given or that a member has, and forgets the others.
    pub(super) fn needed_places(&self) -> Vec<Rc<Place>> {
        let (mut places, place_of) = (self.places.borrow_mut(), self.place_of.borrow());
        places.retain(|endpoint, place| {
            self.options.endpoints.contains(endpoint)
                || place_of.values().any(|it| Rc::ptr_eq(it, place))
        });
        places.values().cloned().collect()
    }
}
