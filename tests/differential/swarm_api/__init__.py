"""Sends the same requests to Docker Swarm and to swarmr, and compares what they do."""
