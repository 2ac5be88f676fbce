"""Two of Raft's guarantees, checked on the final states. Containers keep no history of operations."""

from raft import is_client


def list_servers(net):
    return [state for name, state in net.states.items() if not is_client(name)]


def one_leader_per_term(net):
    terms = [server["term"] for server in list_servers(net) if server["role"] == "leader"]
    assert len(terms) == len(set(terms)), f"the leaders have the terms {terms}"


def latest_commits_agree(net):
    committed = {}
    for server in list_servers(net):
        first = server["entries"] - len(server["log"]) + 1  # a state shows only the end of its log
        for index, term in enumerate(server["log"], first):
            if index <= server["commit"]:
                assert committed.setdefault(index, term) == term, f"entry {index} has two terms"
