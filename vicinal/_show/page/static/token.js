// The server has put the address's token into a cookie, so keep it off a projector and out of bookmarks.
// @ts-check

if (location.search) history.replaceState(null, "", location.pathname);
