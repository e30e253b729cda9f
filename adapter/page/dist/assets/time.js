import{j as s}from"./react.js";import{k as i,z as r}from"./page.js";function n({at:e}){const{zone:t}=i();return s.jsx("time",{dateTime:e,children:r(Date.parse(e)/1e3,t)})}export{n as T};
