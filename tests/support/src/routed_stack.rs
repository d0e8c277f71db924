//! A stack whose releases move, swap, rename and protect routes at random.

use std::collections::BTreeMap;

/// The addresses that routes can have, and that the tests request.
pub const ADDRESSES: [&str; 4] = ["a.test", "a.test/api", "a.test/admin", "b.test"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    Open,
    /// Admits only a range of addresses that no test client has.
    AllowList,
    /// Asks this service.
    Login(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub service: String,
    pub access: Access,
    pub strips_prefix: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutedStack {
    /// The version of each service's code.
    pub services: BTreeMap<String, u64>,
    pub routes: BTreeMap<&'static str, Route>,
}

/// Returns whether a route for `address` matches `request`.
pub fn covers(address: &str, request: &str) -> bool {
    let rest = request.strip_prefix(address);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Default for RoutedStack {
    fn default() -> Self {
        let route = |service: &str, access| Route {
            service: service.to_owned(),
            access,
            strips_prefix: false,
        };
        Self {
            services: ["app1", "app2", "login1", "login2"]
                .map(|name| (name.to_owned(), 0))
                .into(),
            routes: BTreeMap::from([
                ("a.test", route("app1", Access::Open)),
                (
                    "a.test/admin",
                    route("app1", Access::Login("login1".to_owned())),
                ),
                ("b.test", route("app2", Access::AllowList)),
            ]),
        }
    }
}

impl RoutedStack {
    /// Makes the change that the bytes of `choice` select. `serial` must be above 2 and differ in each call.
    pub fn change(&mut self, choice: u64, serial: u64) {
        let [kind, first, second, third, with_code, ..] = choice.to_le_bytes().map(usize::from);
        let address = ADDRESSES[first % ADDRESSES.len()];
        let other = ADDRESSES[second % ADDRESSES.len()];
        let app = self.pick("app", third);
        let login = self.pick("login", third);
        let mut involved = Vec::from_iter(self.routes.get(address).map(|it| it.service.clone()));
        match kind % 9 {
            0 => involved.push(self.give(address, app)),
            1 => drop(self.give(address, format!("app{serial}"))),
            2 => {
                if let (Some(one), Some(two)) = (
                    self.routes.get(address).cloned(),
                    self.routes.get(other).cloned(),
                ) {
                    self.give(other, one.service);
                    involved.push(self.give(address, two.service));
                }
            }
            3 => self.rename(&app, &format!("app{serial}")),
            4 => self.rename(&login, &format!("login{serial}")),
            5 | 6 => {
                if let Some(route) = self.routes.get_mut(address) {
                    let new =
                        [Access::Open, Access::AllowList, Access::Login(login)][second % 3].clone();
                    if let Access::Login(earlier) = std::mem::replace(&mut route.access, new) {
                        involved.push(earlier);
                    }
                }
            }
            7 if self.routes.len() > 1 => drop(self.routes.remove(address)),
            _ => {
                if let Some(route) = self
                    .routes
                    .get_mut(address)
                    .filter(|_| address.contains('/'))
                {
                    route.strips_prefix = !route.strips_prefix;
                }
            }
        }
        for (index, name) in involved.iter().enumerate() {
            if (with_code >> index) & 1 == 1
                && let Some(version) = self.services.get_mut(name)
            {
                *version = serial;
            }
        }
    }

    /// Returns a service's routes in the syntax of the command line. `prefix` goes before the names of services.
    pub fn routes_of(&self, service: &str, prefix: &str) -> Vec<String> {
        let own = self.routes.iter().filter(|(_, it)| it.service == service);
        own.map(|(address, route)| {
            let access = match &route.access {
                Access::Open => String::new(),
                Access::AllowList => ",allow=192.0.2.0/24".to_owned(),
                Access::Login(name) => format!(",forward-auth={prefix}{name}:80"),
            };
            let strip = if route.strips_prefix {
                ",strip-prefix"
            } else {
                ""
            };
            format!("{address}=80,tls=off{access}{strip}")
        })
        .collect()
    }

    /// Returns the route that gets a request.
    pub fn route_for(&self, request: &str) -> Option<&Route> {
        let matching = self
            .routes
            .iter()
            .filter(|(address, _)| covers(address, request));
        matching
            .max_by_key(|(address, _)| address.len())
            .map(|(_, route)| route)
    }

    fn pick(&self, kind: &str, choice: usize) -> String {
        let names = Vec::from_iter(self.services.keys().filter(|it| it.starts_with(kind)));
        names[choice % names.len()].clone()
    }

    /// Returns `service`.
    fn give(&mut self, address: &'static str, service: String) -> String {
        self.services.entry(service.clone()).or_default();
        let new = Route {
            service: String::new(),
            access: Access::Open,
            strips_prefix: false,
        };
        self.routes
            .entry(address)
            .or_insert(new)
            .service
            .clone_from(&service);
        service
    }

    fn rename(&mut self, old: &str, new: &str) {
        let version = self.services.remove(old).unwrap_or_default();
        self.services.insert(new.to_owned(), version);
        for route in self.routes.values_mut() {
            if route.service == old {
                new.clone_into(&mut route.service);
            }
            if route.access == Access::Login(old.to_owned()) {
                route.access = Access::Login(new.to_owned());
            }
        }
    }
}
