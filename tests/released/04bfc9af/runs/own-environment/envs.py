import sys, vicinal
from vicinal.mechanisms.apex.mechanism import ItemAllocation
from vicinal.mechanisms.environments import Items, SharedLinks
from vicinal.mechanisms.network.mechanism import UnicastMechanism
class Rooms(Items):
    class section(Items.section):
        kind: str
class RA(ItemAllocation):
    class section(ItemAllocation.section):
        name: str
    environments = (f"{__name__}:Rooms",)
class Links(SharedLinks):
    class section(SharedLinks.section):
        kind: str
class U(UnicastMechanism):
    environments = (f"{__name__}:Links",)
def main():
    open("scores.csv","w").write("name,attic,cellar\nJörg,9,6\nAnna B,3,7\n")
    print(vicinal.run([("Anna B","Jörg")], {"name": f"{__name__}:RA", "rounds": 10}, environment={"kind": f"{__name__}:Rooms", "file": "scores.csv"}, lockstep=True, out=sys.argv[1]+"/rooms", plot=False).passed)
    print(vicinal.run({"topology": {"links": "hub"}, "mechanism": {"name": f"{__name__}:U"}, "environment": {"kind": f"{__name__}:Links", "backbone": {"edges": [["A","B"]], "capacity": 9.0}, "valuations": {"families":["log"],"w":10.0,"s":1.0}, "flows": {"call": {"from":"A","to":"B"}, "video": {"from":"A","to":"B"}}}}, lockstep=True, out=sys.argv[1]+"/links", plot=False).passed)
if __name__ == "__main__": main()
