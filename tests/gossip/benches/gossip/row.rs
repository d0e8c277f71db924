//! One measurement, with an optional value to compare it to.

#[derive(Debug)]
pub(crate) struct Row {
    name: &'static str,
    unit: &'static str,
    pub(crate) value: Option<f64>,
    peer: Option<(&'static str, Option<f64>)>,
}

impl Row {
    pub(crate) const fn new(name: &'static str, unit: &'static str, value: Option<f64>) -> Self {
        Self {
            name,
            unit,
            value,
            peer: None,
        }
    }

    pub(crate) fn with_peer(self, peer: &'static str, value: Option<f64>) -> Self {
        Self {
            peer: Some((peer, value)),
            ..self
        }
    }

    pub(crate) fn print(&self, json: bool) {
        let Self { name, unit, .. } = self;
        let text = |value: Option<f64>| value.map_or("null".to_owned(), |it| format!("{it:.3}"));
        let value = text(self.value);
        let peer = self.peer.map(|(peer, value)| (peer, text(value)));
        if json {
            let peer = peer.map_or(String::new(), |(peer, value)| {
                format!(r#","peer":"{peer}","peer_value":{value}"#)
            });
            println!(r#"{{"name":"{name}","value":{value},"unit":"{unit}"{peer}}}"#);
        } else {
            let peer = peer.map_or(String::new(), |(peer, value)| {
                format!(" {peer} {value:>14}")
            });
            println!("{name:20} {value:>14} {unit:6}{peer}");
        }
    }
}

pub(crate) fn milliseconds(microseconds: Option<u64>) -> Option<f64> {
    microseconds.map(|it| it as f64 / 1_000.0)
}
