//! Raises and resolves the alerts that the leader detects.

use std::sync::Arc;

use super::Applied;
use crate::spec::Timestamp;
use crate::state::State;
use crate::state::alert::{Alert, AlertKey};
use crate::state::command::Reply;

impl State {
    pub(super) fn change_alerts(
        &mut self,
        at: Timestamp,
        raised: Vec<Alert>,
        ended: Vec<AlertKey>,
    ) -> Applied {
        for key in ended {
            self.alerts.remove(&key);
        }
        for alert in raised {
            let alert = Alert {
                raised_at: at,
                ..alert
            };
            self.alerts.insert(alert.key(), Arc::new(alert));
        }
        Ok(Reply::Done)
    }
}
