"""Sends the same requests to the Kubernetes API server and to swarmr, and compares the answers."""
